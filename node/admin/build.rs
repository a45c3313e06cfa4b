//! Converts the manual in `docs` to web pages, and lists them and their images in `manual.rs` for the console.
//!
//! A page keeps the name of its Markdown file, so the links between the pages need no change.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

const MANUAL: &str = "../../docs";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={MANUAL}");
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    let mut names = Vec::new();
    convert_folder("", &out.join("docs"), &mut names)?;
    names.sort();
    let mut list = String::new();
    for name in names {
        let name = format!("docs/{name}");
        let _ = write!(list, "({name:?}, include_bytes!({name:?})),");
    }
    fs::write(out.join("manual.rs"), format!("&[{list}]"))
}

/// `folder` is empty, or ends with a slash.
fn convert_folder(folder: &str, out: &Path, names: &mut Vec<String>) -> io::Result<()> {
    fs::create_dir_all(out.join(folder))?;
    for entry in fs::read_dir(Path::new(MANUAL).join(folder))? {
        let path = entry?.path();
        let name = format!("{folder}{}", path.file_name().unwrap_or_default().display());
        let content = match path.extension().and_then(|it| it.to_str()) {
            Some("md") => page(&fs::read_to_string(&path)?, folder.matches('/').count())?.into(),
            Some("png") => fs::read(&path)?,
            None if path.is_dir() => {
                convert_folder(&format!("{name}/"), out, names)?;
                continue;
            }
            _ => continue,
        };
        fs::write(out.join(&name), content)?;
        names.push(name);
    }
    Ok(())
}

/// A whole page that lies `depth` folders below the manual's.
fn page(text: &str, depth: usize) -> io::Result<String> {
    let mut options = markdown::Options::gfm();
    options.compile.allow_dangerous_html = true;
    // URLs in the text are examples.
    options.parse.constructs.gfm_autolink_literal = false;
    let html = markdown::to_html_with_options(text, &options)
        .map_err(|error| io::Error::other(error.to_string()))?;
    let title = text.lines().find_map(|it| it.strip_prefix("# "));
    let (title, console) = (title.unwrap_or_default(), "../".repeat(depth + 1));
    let body = (html.lines().map(with_anchor).collect::<Vec<_>>().join("\n"))
        // The program lacks the files outside the manual, so a link to one becomes text.
        .replace(
            &format!("<a href=\"{console}"),
            "<a title=\"In Selvage's source code: ",
        )
        // Keyboard users must be able to scroll these.
        .replace("<pre>", "<pre tabindex=\"0\">")
        .replace("<table>", "<table tabindex=\"0\">");
    Ok(format!(
        include_str!("../console/manual.html"),
        title = title,
        console = console,
        body = body
    ))
}

/// Gives a heading the anchor that GitHub gives it. Other lines stay as they are.
fn with_anchor(line: &str) -> String {
    let mut tags = ["<h1", "<h2", "<h3", "<h4", "<h5"].into_iter();
    let Some((tag, rest)) = tags.find_map(|tag| Some((tag, line.strip_prefix(tag)?))) else {
        return line.to_owned();
    };
    // Tags and entities begin with `<` and `&`, and end with `>` and `;`.
    let text = rest
        .split(['<', '&'])
        .filter_map(|it| it.split_once(['>', ';']));
    let anchor: String = (text.flat_map(|(_, text)| text.chars()))
        .filter(|it| it.is_alphanumeric() || " -_".contains(*it))
        .collect();
    let anchor = anchor.to_lowercase().replace(' ', "-");
    format!("{tag} id=\"{anchor}\"{rest}")
}
