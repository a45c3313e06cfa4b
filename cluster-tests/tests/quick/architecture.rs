//! Rules of the architecture: which crate may depend on which, what pure crates must not depend
//! on, imports between modules, and conventions of the source tree.

mod building;
mod permitted;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use cargo_metadata::{DependencyKind, Metadata, MetadataCommand, PackageId};

use self::permitted::PERMITTED;

/// The system that dependencies are looked at for.
const PLATFORM: &str = "x86_64-unknown-linux-gnu";

/// The crates under proto/ that may depend on crates with I/O. `api` needs only tonic's status codes.
const PROTO_WITH_IO: &[&str] = &["api", "fabric"];

/// What no other crate under proto/ may depend on, directly or not: sockets, runtimes, clocks,
/// ambient randomness.
const IMPURE: &[&str] = &[
    "async-std",
    "chrono",
    "fastrand",
    "futures-util",
    "getrandom",
    "hyper",
    "mio",
    "rand",
    "smol",
    "socket2",
    "time",
    "tokio",
    "tonic",
    "tracing",
];

/// Exceptions, with the reason.
const IMPURE_EXCEPTIONS: &[(&str, &[&str])] = &[
    // raft draws its election timeouts from `rand`, which brings `getrandom`. `consensus`
    // draws each of them again from its seed before it is used, and its tests compare two
    // runs bit by bit.
    ("consensus", &["rand", "getrandom"]),
    ("member", &["rand", "getrandom"]),
    ("sim", &["rand", "getrandom"]),
];

/// Third-party crates that only one of ours may depend on.
const WRAPPED: &[(&str, &str)] = &[
    ("rml_amf0", "amf"),
    ("raft", "consensus"),
    ("raft-proto", "consensus"),
    ("slog", "consensus"),
    ("rquickjs", "script"),
    ("str0m", "webrtc"),
    ("dimpl", "webrtc"),
];

/// Crates that need a library of the system. Nothing may depend on them.
const BANNED: &[&str] = &["native-tls", "openssl-sys"];

/// Crates that count as one module in the rule against cycles, because their files are parts of one mechanism.
const ONE_MODULE: &[&str] = &[
    "cli-bench",
    "edge-http",
    "edge-jobs",
    "edge-session",
    "origin-raft",
    "origin-recorder",
];

/// Names that do not say what a file is for.
const VAGUE_NAMES: &[&str] = &[
    "util", "utils", "common", "helper", "helpers", "manager", "managers", "misc", "types",
];

/// A longer file has more than one job.
const LINES_MAX: usize = 700;

#[test]
fn crates_depend_only_on_permitted_crates() {
    let known: BTreeMap<_, _> = PERMITTED.iter().copied().collect();
    let mut wrong = Vec::new();
    // The crate `features` has no code.
    for (name, uses) in our_dependencies()
        .into_iter()
        .filter(|it| it.0 != "features")
    {
        match known.get(name.as_str()) {
            None => wrong.push(format!("{name} is not in PERMITTED")),
            Some(may) => wrong.extend(
                uses.iter()
                    .filter(|used| !may.contains(&used.as_str()))
                    .map(|used| format!("{name} must not depend on {used}")),
            ),
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn permitted_dependencies_have_no_cycle_and_keep_edge_and_origin_apart() {
    for (place, (name, uses)) in PERMITTED.iter().enumerate() {
        let above: Vec<_> = PERMITTED[place..].iter().map(|(name, _)| *name).collect();
        assert!(
            uses.iter().all(|used| !above.contains(used)),
            "{name} may depend on a crate that is listed after it"
        );
    }
    for (name, uses) in PERMITTED {
        for (role, other) in [("edge", "origin"), ("origin", "edge")] {
            let is_mixed = name.starts_with(role) && uses.iter().any(|it| it.starts_with(other));
            assert!(!is_mixed, "{name} may depend on a crate of the {other}");
        }
    }
}

#[test]
fn pure_crates_have_no_sockets_clocks_or_ambient_randomness() {
    let mut wrong = Vec::new();
    for (id, name) in ours() {
        let is_proto = folder_of(&id).starts_with(root().join("proto"));
        let pure = is_proto && !PROTO_WITH_IO.contains(&name.as_str()) || name == "sim";
        if pure {
            let reached = reached_from(&id);
            let excused = IMPURE_EXCEPTIONS
                .iter()
                .find(|(crate_, _)| *crate_ == name)
                .map_or::<&[_], _>(&[], |(_, reasons)| reasons);
            let impure = IMPURE
                .iter()
                .filter(|crate_| reached.contains(**crate_) && !excused.contains(*crate_));
            wrong.extend(impure.map(|crate_| format!("{name} depends on {crate_}")));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn wrapped_crates_are_dependencies_of_one_crate() {
    for (wrapped, wrapper) in WRAPPED {
        for (id, name) in ours() {
            let named = metadata()[&id]
                .dependencies
                .iter()
                .any(|used| used.name == *wrapped);
            assert!(
                !named || name == *wrapper,
                "{name} depends on {wrapped}, which only {wrapper} may"
            );
        }
    }
}

#[test]
fn nothing_needs_more_than_a_rust_toolchain() {
    let packages: BTreeSet<_> = metadata()
        .packages
        .iter()
        .map(|p| p.name.as_str())
        .collect();
    let present: Vec<_> = BANNED
        .iter()
        .filter(|absent| packages.contains(**absent))
        .collect();
    assert!(present.is_empty(), "{present:?} are in the dependency tree");
}

#[test]
fn crates_inherit_lints_versions_and_metadata_from_the_workspace() {
    for (id, name) in ours() {
        let manifest = metadata()[&id].manifest_path.as_std_path();
        let text = std::fs::read_to_string(manifest).unwrap();
        let manifest: toml::Table = text.parse().unwrap();
        let inherits = |table: &str, key: &str| {
            let value = manifest.get(table).and_then(|table| match key {
                "" => table.get("workspace"),
                key => table.get(key)?.get("workspace"),
            });
            value.and_then(toml::Value::as_bool) == Some(true)
        };
        // The inherited lints forbid unsafe code.
        assert!(
            inherits("lints", "") || name == "node-allocator",
            "{name} does not inherit the lints"
        );
        for key in ["version", "edition", "rust-version", "license", "publish"] {
            assert!(inherits("package", key), "{name} does not inherit {key}");
        }
        let folder = folder_of(&id);
        let (parent, folder) = (name_of(folder.parent().unwrap()), name_of(&folder));
        assert!(
            name == folder || name == format!("{parent}-{folder}"),
            "{name} is not named after its folder"
        );
        for table in ["dependencies", "dev-dependencies", "build-dependencies"] {
            for (dependency, value) in manifest
                .get(table)
                .and_then(|t| t.as_table())
                .into_iter()
                .flatten()
            {
                // A crate depends on itself to turn on a feature for its tests.
                if *dependency == format!("selvage-{name}") {
                    continue;
                }
                let inherited = value.get("workspace").and_then(toml::Value::as_bool);
                assert_eq!(
                    inherited,
                    Some(true),
                    "{name}: {dependency} does not inherit its version"
                );
            }
        }
    }
}

/// A module is a file or folder directly below `src`. Modules that import each other, directly or
/// not, cannot be read or tested alone.
#[test]
fn imports_between_modules_have_no_cycles() {
    let mut cycles = Vec::new();
    for (id, name) in ours() {
        if ONE_MODULE.contains(&name.as_str()) || name == "features" {
            continue;
        }
        let imports = module_imports(&folder_of(&id).join("src"));
        let reach = |start: &String| {
            let mut reached = BTreeSet::new();
            let mut ahead = vec![start];
            while let Some(module) = ahead.pop() {
                for next in imports.get(module).into_iter().flatten() {
                    if reached.insert(next) {
                        ahead.push(next);
                    }
                }
            }
            reached
        };
        for (module, used) in &imports {
            let back = used.iter().filter(|next| reach(next).contains(module));
            cycles.extend(back.map(|next| format!("{name}: {module} -> {next} -> … -> {module}")));
        }
    }
    assert!(cycles.is_empty(), "{cycles:#?}");
}

#[test]
fn clippy_bans_clocks_sockets_and_threads_in_pure_crates() {
    let config = root().join("proto/clippy.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    for banned in [
        "std::time::Instant::now",
        "std::time::SystemTime::now",
        "std::thread::spawn",
        "std::collections::HashMap::iter",
        "std::net::TcpStream",
        "std::net::UdpSocket",
        "std::collections::hash_map::RandomState",
    ] {
        assert!(
            text.contains(banned),
            "proto/clippy.toml no longer bans {banned}"
        );
    }
    let nearer = tree(&root().join("proto"), |path| {
        path != config && matches!(name_of(path), "clippy.toml" | ".clippy.toml")
    });
    assert!(
        nearer.is_empty(),
        "{nearer:?} would override proto/clippy.toml"
    );
}

#[test]
fn files_and_folders_have_specific_names() {
    let nameless = tree(&root(), |path| {
        let name = name_of(path);
        VAGUE_NAMES.contains(&name.split('.').next().unwrap_or(name))
    });
    assert!(nameless.is_empty(), "{nameless:#?}");
}

#[test]
fn no_file_is_too_long() {
    let long: Vec<_> = sources()
        .into_iter()
        .map(|path| (lines_of(&path).len(), path))
        .filter(|(lines, _)| *lines > LINES_MAX)
        .collect();
    assert!(long.is_empty(), "more than {LINES_MAX} lines: {long:#?}");
}

#[test]
fn no_test_is_ignored_and_no_lab_test_sleeps() {
    let ignored = ["#[", "ignore"].concat();
    let sleeps = [["sleep", "("], ["sleep_", "until("], ["park_", "timeout("]].map(|s| s.concat());
    // These files poll a condition or shape load. None of them offers a pause to its callers.
    let waiting = [
        "cadence", "crowd", "facade", "objects", "pages", "process", "until",
    ]
    .map(|name| root().join(format!("cluster-tests/src/lab/{name}.rs")));
    let mut wrong = Vec::new();
    for path in sources() {
        let is_lab = ["cluster-tests/tests", "cluster-tests/src"]
            .iter()
            .any(|folder| path.starts_with(root().join(folder)))
            && !waiting.contains(&path);
        for (number, line) in lines_of(&path).iter().enumerate() {
            let is_sleep = sleeps.iter().any(|sleep| line.contains(sleep));
            if line.contains(&ignored) || is_lab && is_sleep {
                wrong.push(format!(
                    "{}:{}: {}",
                    path.display(),
                    number + 1,
                    line.trim()
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Each test program is linked separately, with all dependencies of its crate.
#[test]
fn a_crate_has_at_most_one_integration_test_program() {
    for (id, name) in ours() {
        let targets = metadata()[&id].targets.iter();
        let programs = targets.filter(|target| target.is_test()).count();
        // The quick tier builds `quick` without the much larger `cluster`.
        let allowed = if name == "cluster-tests" { 2 } else { 1 };
        assert!(programs <= allowed, "{name} has {programs} test programs");
    }
}

/// `cluster-tests/mutants/run` takes too long for CI, but a patch that no longer applies is noticed here.
#[test]
fn every_mutant_applies() {
    let patches = tree(&root().join("cluster-tests/mutants"), |path| {
        name_of(path).ends_with(".patch")
    });
    assert!(!patches.is_empty());
    for patch in patches {
        let mut git = std::process::Command::new("git");
        let run = git
            .current_dir(root())
            .args(["apply", "--check"])
            .arg(&patch)
            .output();
        let run = run.expect("git starts");
        let said = String::from_utf8_lossy(&run.stderr);
        assert!(run.status.success(), "{}: {said}", patch.display());
    }
}

// Packages.

fn metadata() -> &'static Metadata {
    static METADATA: OnceLock<Metadata> = OnceLock::new();
    METADATA.get_or_init(|| {
        let manifest = root().join("Cargo.toml");
        MetadataCommand::new()
            // Other systems need other crates.
            .other_options(["--filter-platform".to_owned(), PLATFORM.to_owned()])
            .manifest_path(manifest)
            .exec()
            .expect("cargo metadata")
    })
}

/// The workspace's crates with their names as they are imported.
fn ours() -> Vec<(PackageId, String)> {
    let members = metadata().workspace_packages().into_iter();
    let named = members.map(|package| {
        let name = package.name.strip_prefix("selvage-").map(str::to_owned);
        (
            package.id.clone(),
            name.unwrap_or_else(|| panic!("{} is not ours", package.name)),
        )
    });
    named.collect()
}

/// The dependencies of each crate on other crates of ours, without those for tests.
fn our_dependencies() -> Vec<(String, Vec<String>)> {
    let uses = |id: &PackageId| {
        let own_code = |kind| kind != DependencyKind::Development;
        let all = metadata()[id]
            .dependencies
            .iter()
            .filter(|used| own_code(used.kind));
        all.filter_map(|used| used.name.strip_prefix("selvage-").map(str::to_owned))
            .collect()
    };
    ours()
        .into_iter()
        .map(|(id, name)| (name, uses(&id)))
        .collect()
}

/// The names of all direct and indirect dependencies of a crate.
fn reached_from(start: &PackageId) -> BTreeSet<String> {
    let resolve = metadata()
        .resolve
        .as_ref()
        .expect("cargo resolves the workspace");
    let linked: BTreeMap<_, Vec<_>> = resolve
        .nodes
        .iter()
        .map(|node| {
            let normal = node.deps.iter().filter(|dependency| {
                dependency
                    .dep_kinds
                    .iter()
                    .any(|kind| kind.kind == DependencyKind::Normal)
            });
            (&node.id, normal.map(|dependency| &dependency.pkg).collect())
        })
        .collect();
    let mut reached = BTreeSet::new();
    let mut ahead = vec![start];
    while let Some(id) = ahead.pop() {
        for next in &linked[id] {
            if reached.insert(*next) {
                ahead.push(next);
            }
        }
    }
    reached
        .into_iter()
        .map(|id| metadata()[id].name.to_string())
        .collect()
}

fn folder_of(id: &PackageId) -> PathBuf {
    metadata()[id]
        .manifest_path
        .parent()
        .expect("a manifest lies in a folder")
        .into()
}

// Files.

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap()
        .to_owned()
}

fn sources() -> Vec<PathBuf> {
    tree(&root(), |path| {
        path.extension().is_some_and(|extension| extension == "rs")
    })
}

/// The wanted files and folders below a folder, without generated ones.
fn tree(folder: &Path, wanted: impl Fn(&Path) -> bool + Copy) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if matches!(
            name_of(&path),
            "target" | "node_modules" | ".git" | "corpus" | "artifacts" | "coverage"
        ) {
            continue;
        }
        if wanted(&path) {
            found.push(path.clone());
        }
        if path.is_dir() && !path.is_symlink() {
            found.extend(tree(&path, wanted));
        }
    }
    found
}

/// The modules that each module of a crate imports, tests left out.
fn module_imports(src: &Path) -> BTreeMap<String, BTreeSet<String>> {
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let is_test = |path: &Path| {
        let names = path.strip_prefix(src).unwrap().iter();
        names
            .filter_map(|name| name.to_str())
            .any(|name| name.trim_end_matches(".rs").ends_with("tests"))
    };
    for path in tree(src, |path| path.extension().is_some_and(|e| e == "rs")) {
        let inside = path.strip_prefix(src).unwrap();
        let module = inside.iter().next().and_then(|name| name.to_str());
        let module = module.unwrap().trim_end_matches(".rs").to_owned();
        if matches!(module.as_str(), "lib" | "main" | "bin") || is_test(&path) {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let code: String = code
            .lines()
            .map(|line| line.split("//").next().unwrap())
            .collect::<Vec<_>>()
            .join("\n");
        let used = imports.entry(module.clone()).or_default();
        used.extend(code.split("crate::").skip(1).flat_map(first_names));
        if inside.iter().count() == 1 {
            used.extend(code.split("\nuse super::").skip(1).flat_map(first_names));
        }
        used.remove(&module);
    }
    let modules: BTreeSet<_> = imports.keys().cloned().collect();
    for used in imports.values_mut() {
        // Other names are items of the crate's root.
        used.retain(|name| modules.contains(name));
    }
    imports
}

/// The first name of a path, or of each path in a list in braces.
fn first_names(code: &str) -> Vec<String> {
    let name = |path: &str| {
        let path = path.trim_start();
        let end = path.find(|c: char| !c.is_alphanumeric() && c != '_');
        path[..end.unwrap_or(path.len())].to_owned()
    };
    let Some(list) = code.strip_prefix('{') else {
        return vec![name(code)];
    };
    let mut depth = 0;
    let mut names = vec![name(list)];
    for (at, c) in list.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => names.push(name(&list[at + 1..])),
            _ => {}
        }
    }
    names
}

fn name_of(path: &Path) -> &str {
    path.file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default()
}

fn lines_of(path: &Path) -> Vec<String> {
    std::fs::read_to_string(path)
        .unwrap()
        .lines()
        .map(str::to_owned)
        .collect()
}
