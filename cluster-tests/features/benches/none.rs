//! A package needs a target, and Cargo builds a benchmark only on request.
//!
//! Cargo turns on the features that the selected packages ask for, so each selection would compile tokio and all that uses it again.
//! This package asks for the features of all tests. `cluster-tests/run` selects it beside the packages whose tests it runs.
