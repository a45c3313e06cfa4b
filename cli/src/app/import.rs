//! `selvage app import`: imports the persistent shared objects of an application into a cluster.

use std::io::Read as _;
use std::path::PathBuf;

use amf::Value;
use api::Route as _;
use api::input::{self, Texts};
use api::routes::ImportObject;
use client::{NetConnection, ObjectKind, Options, SharedObject, Target};
use origin::StoredObject;
use serde_json::json;

use super::DEPLOY_PATIENCE;
use crate::operate::Admin;
use cli_exit::Failure;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Flags {
    /// Folder of the application, with sharedobjects/INSTANCE/NAME.fso.
    folder: PathBuf,
    /// Application [default: the name of the folder].
    #[arg(long)]
    name: Option<String>,
    /// An instance whose name has slashes, such as org/room1 [default: the first folder is the instance].
    #[arg(long, value_name = "NAME")]
    instance: Vec<String>,
    /// Overwrite objects that have other slots already.
    #[arg(long)]
    replace: bool,
    /// Take only the names from the files, and read the slots from the old server: rtmp://HOST/APP.
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// An argument of connect for the old server's script. Repeat it for more.
    #[arg(long = "connect-arg", value_name = "JSON", value_parser = crate::json::parse, requires = "from")]
    connect_args: Vec<Value>,
    #[command(flatten)]
    admin: Admin,
}

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let wrong =
        |why: &dyn std::fmt::Display| Failure::Usage(format!("{}: {why}", flags.folder.display()));
    let folder = flags.folder.canonicalize().map_err(|why| wrong(&why))?;
    let own = folder.file_name().unwrap_or_default().to_string_lossy();
    let app = flags.name.as_deref().unwrap_or(&own);
    let files = origin::stored_objects(&folder).map_err(|why| wrong(&why))?;
    if files.is_empty() {
        return Err(wrong(&"there is no .fso file in this folder"));
    }
    let from = flags.from.as_deref().map(Target::connection).transpose();
    let from = from.map_err(client::Error::Url)?;
    let (mut results, mut text, mut failures) = (Vec::new(), String::new(), 0);
    for file in &files {
        let outcome = match request(file, from.as_ref(), flags).await {
            Ok(body) => {
                let call = ImportObject {
                    name: app.to_owned(),
                    body,
                }
                .call();
                ImportObject::response(&flags.admin.call(DEPLOY_PATIENCE, call).await?)
            }
            Err(why) => Err(why),
        };
        let (result, error) = match outcome {
            Ok(answer) if answer.changed => ("imported", None),
            Ok(_) => ("unchanged", None),
            Err(why) => ("failed", Some(why)),
        };
        failures += usize::from(error.is_some());
        let why = error
            .as_ref()
            .map_or_else(String::new, |why| format!(": {why}"));
        text += &format!("{}: {result}{why}\n", file.path.escape_debug());
        results.push(json!({ "file": file.path, "result": result, "error": error }));
    }
    flags.admin.print(&json!({ "objects": results }), &text)?;
    match failures {
        0 => Ok(()),
        _ => Err(Failure::Refused(format!(
            "{failures} of {} objects are not imported",
            files.len()
        ))),
    }
}

/// The body of the API request for a file.
async fn request(
    file: &StoredObject,
    from: Option<&Target>,
    flags: &Flags,
) -> Result<input::StoredObject, String> {
    let name = file.name(&flags.instance);
    let (instance, object) = name.ok_or("its path is not sharedobjects/INSTANCE/NAME.fso")?;
    let slots = match from {
        Some(server) => {
            let server = server.clone().with_app(instance_at(&server.app, instance));
            let slots = download(&server, object, &flags.connect_args);
            let slots = tokio::time::timeout(DEPLOY_PATIENCE, slots).await;
            slots
                .map_err(|_| "the old server does not send it")?
                .map_err(|why| why.to_string())?
        }
        None => read(file)?,
    };
    let mut texts = Texts::default();
    for (name, value) in slots {
        let bytes =
            amf::amf0::write_all(&[value]).map_err(|why| format!("slot {name:?}: {why}"))?;
        texts
            .0
            .insert(name, bytes.iter().copied().map(char::from).collect());
    }
    Ok(input::StoredObject {
        instance: Some(instance.into()),
        object: object.into(),
        slots: texts,
        replace: flags.replace,
    })
}

/// Adds an instance to the application of a URL, which may have a query.
fn instance_at(app: &str, instance: &str) -> String {
    let (path, query) = app.split_at(app.find('?').unwrap_or(app.len()));
    format!("{}/{instance}{query}", path.trim_end_matches('/'))
}

fn read(file: &StoredObject) -> Result<Vec<(String, Value)>, String> {
    let mut bytes = Vec::new();
    let most = origin::fso::FILE_BYTES_MAX as u64 + 1;
    let read = std::fs::File::open(&file.file).and_then(|it| it.take(most).read_to_end(&mut bytes));
    read.map_err(|why| why.to_string())?;
    origin::fso::read(&bytes)
        .map_err(|why| format!("{why}; --from reads the object from the old server"))
}

async fn download(
    server: &Target,
    name: &str,
    args: &[Value],
) -> Result<Vec<(String, Value)>, client::Error> {
    let options = Options::player().with_args(args.iter().cloned());
    let (connection, _events) = NetConnection::connect(server, &options).await?;
    let (object, mut events) =
        SharedObject::connect(&connection, name, ObjectKind::Persistent).await?;
    // The first event has the slots.
    events.next().await?;
    Ok(object.data().slots.into_iter().collect())
}
