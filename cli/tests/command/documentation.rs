//! README, manual and architecture: links lead somewhere, and commands are accepted.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Everything that a newcomer needs is on the first pages.
const README_LINES_MAX: usize = 150;

/// Words of the written pages in `docs`. Details belong in the generated references, which do not count.
const MANUAL_WORDS_MAX: usize = 33_000;

/// Words of the guides for developers.
const GUIDE_WORDS_MAX: [(&str, usize); 2] =
    [("ARCHITECTURE.md", 4_000), ("CONTRIBUTING.md", 2_000)];

struct Page {
    path: PathBuf,
    text: String,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn read(path: PathBuf) -> Page {
    let text = std::fs::read_to_string(&path);
    let text = text.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    Page { path, text }
}

/// The pages that are written by hand.
fn pages() -> Vec<Page> {
    let first = [
        "README.md",
        "ARCHITECTURE.md",
        "CHANGELOG.md",
        "CONTRIBUTING.md",
    ];
    let first = first.into_iter().map(root_file).map(read);
    first.chain(pages_in("docs")).collect()
}

fn pages_in(folder: &str) -> impl Iterator<Item = Page> {
    let entries = std::fs::read_dir(root().join(folder)).expect("the folder exists");
    let paths = entries.filter_map(Result::ok).map(|entry| entry.path());
    let paths = paths.filter(|path| path.extension().is_some_and(|end| end == "md"));
    paths.map(read)
}

impl Page {
    fn lines(&self) -> impl Iterator<Item = (&str, bool)> {
        let mut in_code = false;
        self.text.lines().map(move |line| {
            let fence = line.trim_start().starts_with("```");
            in_code ^= fence;
            (line, in_code && !fence)
        })
    }

    /// The words as `wc -w` counts them, including code blocks.
    fn words(&self) -> usize {
        self.text.split_whitespace().count()
    }

    /// The commands in code blocks, without comments.
    fn commands(&self) -> impl Iterator<Item = &str> {
        let code = self.lines().filter(|(_, code)| *code);
        code.map(|(line, _)| line.split(" #").next().unwrap_or(line).trim())
    }

    /// The targets of links.
    fn links(&self) -> impl Iterator<Item = &str> {
        let prose = self.lines().filter(|(_, code)| !code);
        prose.flat_map(|(line, _)| {
            let targets = line.split("](").skip(1);
            targets.filter_map(|rest| rest.split(')').next())
        })
    }

    /// The anchors of headings, as GitHub makes them.
    fn anchors(&self) -> BTreeSet<String> {
        let headings = self.lines().filter(|(_, code)| !code);
        let headings = headings.filter_map(|(line, _)| line.strip_prefix('#'));
        let anchor = |heading: &str| {
            let heading = heading.trim_start_matches('#').trim().to_lowercase();
            let kept = heading
                .chars()
                .filter(|c| c.is_alphanumeric() || " -_".contains(*c));
            kept.map(|c| if c == ' ' { '-' } else { c }).collect()
        };
        headings.map(anchor).collect()
    }
}

#[test]
fn links_lead_to_existing_files_and_headings() {
    let mut broken = Vec::new();
    for page in pages().into_iter().chain(pages_in("docs/reference")) {
        let folder = page.path.parent().expect("a page is in a folder");
        for link in page.links().filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                page.path.clone()
            } else {
                folder.join(file)
            };
            if !has_anchor(target, anchor) {
                broken.push(format!("{}: {link}", page.path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Whether the file exists, and has a heading with this anchor unless the anchor is empty.
fn has_anchor(file: PathBuf, anchor: &str) -> bool {
    file.exists() && (anchor.is_empty() || read(file).anchors().contains(anchor))
}

/// Messages, comments and the console name pages by their path in the repository.
#[test]
fn pages_that_sources_mention_exist() {
    let mention = r"docs/[a-z0-9/-]+\.md(#[a-z0-9_-]+)?";
    let found = Command::new("git")
        .args([
            "grep",
            "-I",
            "--line-number",
            "--only-matching",
            "-E",
            mention,
            // This test reads the pages of the previous release.
            ":!cluster-tests/tests/cluster/releases/examples.rs",
        ])
        .current_dir(root())
        .output()
        .expect("git starts");
    assert!(found.status.success(), "{found:?}");
    let found = String::from_utf8_lossy(&found.stdout);
    let is_broken = |line: &&str| {
        let (_, mention) = line.rsplit_once(':').expect("FILE:LINE:MENTION");
        let (file, anchor) = mention.split_once('#').unwrap_or((mention, ""));
        !has_anchor(root_file(file), anchor)
    };
    let broken: Vec<_> = found.lines().filter(is_broken).collect();
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn the_index_lists_every_page() {
    let index = read(root_file("docs/README.md"));
    let files = index.links().filter_map(|link| link.split('#').next());
    let listed: BTreeSet<_> = files.map(|file| root_file("docs").join(file)).collect();
    let pages = pages_in("docs").chain(pages_in("docs/reference"));
    let missing: Vec<_> = pages
        .map(|page| page.path)
        .filter(|path| *path != index.path && !listed.contains(path))
        .collect();
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn the_written_pages_stay_within_their_budgets() {
    let words: usize = pages_in("docs").map(|page| page.words()).sum();
    assert!(words <= MANUAL_WORDS_MAX, "the manual has {words} words");
    for (name, most) in GUIDE_WORDS_MAX {
        let words = read(root_file(name)).words();
        assert!(words <= most, "{name} has {words} words");
    }
}

#[test]
fn documented_commands_are_accepted() {
    let mut checked = 0;
    // Some write a file.
    let folder = tempfile::tempdir().expect("a folder");
    for page in pages() {
        let commands = page.commands().filter(|line| line.starts_with("selvage "));
        for command in commands {
            // Placeholders get a value of the right kind; optional parts are given.
            let id = "0".repeat(64);
            let line = command
                .replace(['[', ']'], "")
                .replace("HOST:PORT", "127.0.0.1:9352")
                .replace("$ALL", "127.0.0.1:9350")
                .replace("$PEERS", "1=127.0.0.1:9350")
                .replace("--connect ID", &format!("--connect {id}"));
            // This command needs no server, and later commands read its output from a file.
            let is_run = line.starts_with("selvage group make");
            let help = if is_run { "" } else { "--help" };
            let parsed = Command::new("sh")
                .args([
                    "-c",
                    &format!("exec \"$SELVAGE\" {} {help}", &line["selvage ".len()..]),
                ])
                .env("SELVAGE", env!("CARGO_BIN_EXE_selvage"))
                .current_dir(&folder)
                .output()
                .expect("sh starts");
            let why = String::from_utf8_lossy(&parsed.stderr);
            assert!(
                parsed.status.success(),
                "{}: {command}\n{why}",
                page.path.display()
            );
            checked += 1;
        }
    }
    assert!(checked > 20, "only {checked} commands were found");
}

#[test]
fn documented_scripts_packages_and_tests_exist() {
    let lock = read(root().join("Cargo.lock")).text;
    let mut missing = Vec::new();
    for page in pages() {
        for line in page.commands() {
            let words: Vec<_> = line.split_whitespace().collect();
            let is_script = |word: &&str| {
                let starts = ["cluster-tests/", "tools/", "helm/", ".ci/"];
                starts.iter().any(|start| word.starts_with(start))
            };
            let mut files: Vec<_> = words
                .iter()
                .copied()
                .filter(is_script)
                .map(root_file)
                .collect();
            // A filter that names a module of the cluster tests, such as `objects::linear::`.
            if line.contains("cluster-tests") {
                let modules = words.iter().filter_map(|word| word.strip_suffix("::"));
                files.extend(modules.map(|module| {
                    let path = module.replace("::", "/");
                    root_file(&format!("cluster-tests/tests/cluster/{path}.rs"))
                }));
            }
            for pair in words.windows(2) {
                match pair {
                    ["--test", test] => {
                        files.push(root_file(&format!("cluster-tests/tests/{test}/main.rs")));
                    }
                    ["--example", name] => {
                        files.push(root_file(&format!("client/examples/{name}.rs")));
                    }
                    ["-p", package] if !lock.contains(&format!("name = \"{package}\"")) => {
                        missing.push(format!("{}: package {package}", page.path.display()));
                    }
                    _ => {}
                }
            }
            let absent = files.into_iter().filter(|file| !file.exists());
            missing
                .extend(absent.map(|file| format!("{}: {}", page.path.display(), file.display())));
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

/// Names in the code map and the guides follow the code.
#[test]
fn documented_files_and_items_exist() {
    let mut missing = Vec::new();
    for page in ["ARCHITECTURE.md", "CONTRIBUTING.md"] {
        let text = read(root_file(page)).text;
        let prose = text.split("```").step_by(2);
        for name in prose.flat_map(|prose| prose.split('`').skip(1).step_by(2)) {
            let of = |allowed: &str| {
                let fits = |c: char| c.is_ascii_alphanumeric() || allowed.contains(c);
                name.chars().all(fits)
            };
            let exists = if name.contains('/') && of("_-./") {
                root_file(name).exists()
            } else if name.contains("::") && of("_:") {
                is_in_crate(name)
            } else {
                true
            };
            if !exists {
                missing.push(format!("{page}: {name}"));
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

/// Whether the sources of the crate contain each part of a path such as `relay::Publisher`. A type
/// of any crate may begin it.
fn is_in_crate(path: &str) -> bool {
    let (first, rest) = path.split_once("::").expect("a path has two parts");
    let folder = [
        "",
        "proto",
        "proto/wire",
        "proto/streams",
        "proto/state",
        "proto/control",
        "proto/link",
    ]
    .map(|parent| root_file(parent).join(first.replace('_', "/")).join("src"))
    .into_iter()
    .find(|folder| folder.exists());
    let Some(folder) = folder else {
        return first.starts_with(|c: char| c.is_ascii_uppercase());
    };
    let sources = sources(&folder);
    rest.split("::").all(|part| {
        let word = |c: char| !(c.is_ascii_alphanumeric() || c == '_');
        sources
            .iter()
            .any(|source| source.split(word).any(|found| found == part))
    })
}

fn sources(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).expect("a folder of sources");
    let paths = entries.filter_map(Result::ok).map(|entry| entry.path());
    let read = |path: PathBuf| {
        if path.is_dir() {
            sources(&path)
        } else {
            vec![std::fs::read_to_string(path).unwrap_or_default()]
        }
    };
    paths.flat_map(read).collect()
}

fn root_file(path: &str) -> PathBuf {
    root().join(path)
}

#[test]
fn the_readme_is_short() {
    let readme = read(root().join("README.md"));
    let lines = readme.text.lines().count();
    assert!(lines <= README_LINES_MAX, "{lines} lines");
}
