//! `selvage init`: writes a commented configuration for one server, or for a cluster.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use node::certificate::write_private;
use node::link::Address;
use node::process::Failure;

use cli_exit as exit;

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = HELP)]
pub(crate) struct Flags {
    /// Folder for the files. No existing file is replaced.
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// Write this DNS name into selvage.toml, as for `selvage serve --domain`.
    #[arg(long, value_name = "NAME", conflicts_with = "cluster")]
    domain: Option<String>,
    /// Write the files of a cluster, with a link secret, an admin token, and an origin on each of these machines: HOST
    /// or HOST:PORT.
    #[arg(long, value_name = "HOST,...", value_delimiter = ',')]
    cluster: Vec<String>,
    /// Encrypt the connections between the nodes with new certificates, instead of only proving a secret.
    #[arg(long, requires = "cluster")]
    tls: bool,
}

const HELP: &str = "\
Examples:
  selvage init                                                   selvage.toml, for selvage serve
  selvage init /etc/selvage --domain tv.example.com              for the service, with HTTPS
  selvage init /etc/selvage --cluster 10.0.0.1,10.0.0.2,10.0.0.3   for selvage origin and selvage edge";

const SERVER: &str = include_str!("init/selvage.toml");
const ORIGIN: &str = include_str!("init/origin.toml");
const EDGE: &str = include_str!("init/edge.toml");

/// The name in the certificate that all nodes share.
const LINK_NAME: &str = "node.selvage.internal";

const LINK_PORT: u16 = 9350;

/// A file to write.
struct File {
    name: String,
    text: String,
    is_secret: bool,
}

/// Runs the command.
pub(crate) fn main(flags: &Flags) -> ExitCode {
    exit::run(async {
        let told = write(flags).map_err(|why| exit::Failure::Usage(node::process::chain(&*why)))?;
        exit::print(&told)
    })
}

/// Returns what to tell people.
fn write(flags: &Flags) -> Result<String, Failure> {
    let folder = std::path::absolute(&flags.folder)?;
    let (files, next) = match flags.cluster.is_empty() {
        true => {
            let file = folder.join(crate::serve::FILE);
            let next = format!(
                "Start the server:\n  selvage serve --config {}\n",
                file.display()
            );
            (vec![File::public(crate::serve::FILE, server(flags)?)], next)
        }
        false => cluster(flags, &folder)?,
    };
    let paths: Vec<_> = files.iter().map(|file| folder.join(&file.name)).collect();
    if let Some(path) = paths.iter().find(|path| path.symlink_metadata().is_ok()) {
        return Err(format!(
            "{} exists: remove it, or choose another folder",
            path.display()
        )
        .into());
    }
    let named = |path: &Path, why| format!("{}: {why}", path.display());
    std::fs::create_dir_all(&folder).map_err(|why| named(&folder, why))?;
    let mut told = String::new();
    for (file, path) in files.iter().zip(&paths) {
        match file.is_secret {
            true => write_private(path, &file.text)?,
            false => std::fs::write(path, &file.text).map_err(|why| named(path, why))?,
        }
        told += &format!("wrote {}\n", path.display());
    }
    Ok(format!("{told}\n{next}"))
}

/// The file of one server.
fn server(flags: &Flags) -> Result<String, Failure> {
    let Some(given) = &flags.domain else {
        return Ok(SERVER.to_owned());
    };
    let config = edge::Config {
        domain: Some(given.clone()),
        ..edge::Config::default()
    };
    let refusal =
        || format!("--domain: expected a DNS name such as tv.example.com, found {given:?}");
    let line = format!("domain = \"{}\"", config.domain_name().ok_or_else(refusal)?);
    Ok(SERVER.replace("#domain = \"tv.example.com\"", &line))
}

/// The files of a cluster, and how to start it.
fn cluster(flags: &Flags, folder: &Path) -> Result<(Vec<File>, String), Failure> {
    let origins = flags.cluster.iter().map(|host| address(host));
    let origins = origins.collect::<Result<Vec<_>, _>>()?;
    if let Some(twice) = origins
        .iter()
        .find(|it| origins.iter().filter(|other| other == it).count() > 1)
    {
        return Err(format!("--cluster: {} is given twice", twice.0).into());
    }
    // A JSON string is a TOML string.
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let path = |name: &str| quoted(&folder.join(name).to_string_lossy());
    let secret = |name: &str| node::admin::new_key().map(|key| File::secret(name, key + "\n"));
    let mut files = vec![secret("admin.token")?];
    let link = if flags.tls {
        let made = node::certificate::for_links(LINK_NAME)?;
        files.extend([
            File::public("link-ca.pem", made.ca),
            File::public("link-cert.pem", made.cert),
            File::secret("link-key.pem", made.key),
        ]);
        let [ca, cert, key] = ["link-ca.pem", "link-cert.pem", "link-key.pem"].map(path);
        format!("[link.tls]\nca = {ca}\ncert = {cert}\nkey = {key}\nname = \"{LINK_NAME}\"")
    } else {
        files.push(secret("link.secret")?);
        format!("[link]\nsecret_file = {}", path("link.secret"))
    };
    let list = |all: Vec<String>| {
        all.iter()
            .map(|it| quoted(it))
            .collect::<Vec<_>>()
            .join(", ")
    };
    let peers = list(
        origins
            .iter()
            .zip(1..)
            .map(|((it, _), number)| format!("{number}={it}"))
            .collect(),
    );
    let common = |text: &str| {
        text.replace("@LINK@", &link)
            .replace("@TOKEN@", &path("admin.token"))
    };
    let mut next = format!(
        "Copy the folder to {} on every machine. Then start the origins:\n",
        folder.display()
    );
    for (index, (address, port)) in origins.iter().enumerate() {
        let all = if address.starts_with('[') {
            "[::]"
        } else {
            "0.0.0.0"
        };
        let text = ORIGIN
            .replace("@ID@", &format!("origin-{index}"))
            .replace("@LISTEN@", &format!("{all}:{port}"))
            .replace("@PEERS@", &peers);
        let file = File::public(&format!("origin-{index}.toml"), common(&text));
        next += &format!(
            "  selvage origin --config {}    # on {address}\n",
            folder.join(&file.name).display()
        );
        files.push(file);
    }
    let edge = EDGE.replace(
        "@ORIGINS@",
        &list(origins.into_iter().map(|(it, _)| it).collect()),
    );
    files.push(File::public("edge.toml", common(&edge)));
    next += &format!(
        "and any number of edges:\n  selvage edge --config {}\n",
        folder.join("edge.toml").display()
    );
    Ok((files, next))
}

/// The address of an origin's links, and its port.
fn address(host: &str) -> Result<(String, u16), Failure> {
    let host = host.trim();
    let whole = match host.trim_matches(['[', ']']).parse::<std::net::IpAddr>() {
        Ok(ip) => std::net::SocketAddr::new(ip, LINK_PORT).to_string(),
        Err(_) if host.contains(':') => host.to_owned(),
        Err(_) => format!("{host}:{LINK_PORT}"),
    };
    let port = whole.rsplit(':').next().and_then(|port| port.parse().ok());
    match port.filter(|_| whole.parse::<Address>().is_ok()) {
        Some(port) => Ok((whole, port)),
        None => Err(format!("--cluster: expected HOST or HOST:PORT, found {host:?}").into()),
    }
}

impl File {
    fn public(name: &str, text: String) -> Self {
        Self {
            name: name.to_owned(),
            text,
            is_secret: false,
        }
    }

    fn secret(name: &str, text: String) -> Self {
        Self {
            is_secret: true,
            ..Self::public(name, text)
        }
    }
}
