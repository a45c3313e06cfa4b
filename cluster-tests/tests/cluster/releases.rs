//! Programs and data folders of earlier releases work with this one. `origins::rolling` updates a running cluster.

mod examples;
mod reports;
mod served;
