//! `Application.xml`: the settings of Flash Media Server for one application.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

use crate::{Failure, source};

/// The name of the file, in any letter case.
pub const SETTINGS_FILE: &str = "Application.xml";

/// What Selvage uses of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `LoadOnStartup`: the default instance runs without clients.
    pub loads_on_startup: bool,
    /// `VirtualDirectory/Streams`: prefixes of stream names, without slashes at their ends, and their folders.
    pub stream_folders: Vec<(String, String)>,
    /// `Security/RPC`: the only methods that peers may call, by class in lower case. `None` allows all.
    pub(crate) methods: Option<BTreeMap<String, BTreeSet<String>>>,
}

/// Protections that Selvage lacks. An application that relies on one must not run without it.
const PROTECTIONS: [&str; 3] = ["swfverification", "protectedrtmp", "encryption"];

/// The deepest nesting that is read. The server's own file has seven levels.
const DEPTH_MAX: usize = 64;

impl Settings {
    /// Reads the file, in any encoding that scripts may have.
    ///
    /// # Errors
    /// It turns on a protection that Selvage lacks, or it is malformed and may do so.
    pub fn read(bytes: &[u8]) -> Result<Self, Failure> {
        let text = source::decode(bytes);
        let mut reader = Reader::from_str(&text);
        let mut settings = Self::default();
        let (why, is_fatal) = match settings.read_all(&mut reader) {
            Ok(None) => return Ok(settings),
            Ok(Some(name)) => (format!("{name} is turned on, and Selvage lacks it"), true),
            Err(why) => {
                let lower = text.to_lowercase();
                let mut names = PROTECTIONS.iter().chain(&["rpc"]);
                (why, names.any(|it| lower.contains(&format!("<{it}"))))
            }
        };
        if !is_fatal {
            return Ok(settings);
        }
        let at = usize::try_from(reader.buffer_position()).unwrap_or(usize::MAX);
        let lines = text.bytes().take(at).filter(|byte| *byte == b'\n').count();
        Err(Failure {
            file: SETTINGS_FILE.to_owned(),
            line: u32::try_from(lines + 1).unwrap_or_default(),
            ..Failure::new(why)
        })
    }

    /// The settings in the folder of an application; the defaults if they cannot be read.
    #[must_use]
    pub fn in_folder(folder: &Path) -> Self {
        let mut names = [SETTINGS_FILE, "application.xml", "APPLICATION.XML"].into_iter();
        let bytes = names.find_map(|name| std::fs::read(folder.join(name)).ok());
        Self::read(&bytes.unwrap_or_default()).unwrap_or_default()
    }

    /// Stops at a protection that is turned on, and returns its name.
    fn read_all(&mut self, reader: &mut Reader<&[u8]>) -> Result<Option<String>, String> {
        let (mut path, mut content) = (Vec::<String>::new(), String::new());
        let mut is_locked = None;
        reader.config_mut().expand_empty_elements = true;
        loop {
            match reader.read_event().map_err(|error| error.to_string())? {
                Event::Start(_) if path.len() >= DEPTH_MAX => {
                    return Err("the elements are nested too deeply".to_owned());
                }
                Event::Start(element) => {
                    let name = String::from_utf8_lossy(element.name().as_ref()).into_owned();
                    let lower = name.to_lowercase();
                    // These are the script's own.
                    if !path.iter().any(|it| it == "applicationobject") {
                        if PROTECTIONS.contains(&lower.as_str()) && switch(&element)? == Some(true)
                        {
                            return Ok(Some(name));
                        }
                        if lower == "rpc" {
                            is_locked = switch(&element)?;
                        }
                    }
                    if is_locked == Some(true) {
                        self.methods.get_or_insert_default();
                    }
                    path.push(lower);
                    content.clear();
                }
                Event::Text(text) => content.push_str(&String::from_utf8_lossy(&text)),
                Event::CData(text) => content.push_str(&String::from_utf8_lossy(&text)),
                Event::GeneralRef(name) => {
                    let entity = format!("&{};", String::from_utf8_lossy(&name));
                    content.push_str(&quick_xml::escape::unescape(&entity).unwrap_or_default());
                }
                Event::End(_) => {
                    let names: Vec<&str> = path.iter().map(String::as_str).collect();
                    self.set(&names, content.trim(), is_locked);
                    path.pop();
                    content.clear();
                }
                Event::Eof if path.is_empty() => return Ok(None),
                Event::Eof => return Err("the file ends inside an element".to_owned()),
                Event::Empty(_)
                | Event::Comment(_)
                | Event::Decl(_)
                | Event::PI(_)
                | Event::DocType(_) => {}
            }
        }
    }

    fn set(&mut self, path: &[&str], value: &str, is_locked: Option<bool>) {
        match path {
            _ if value.is_empty() || path.contains(&"applicationobject") => {}
            [_, "loadonstartup"] => self.loads_on_startup = value.eq_ignore_ascii_case("true"),
            [.., "virtualdirectory", "streams"] => {
                let folder = value.split_once(';').map(|(prefix, folder)| {
                    (prefix.trim().trim_matches('/').into(), folder.trim().into())
                });
                self.stream_folders.extend(folder);
            }
            [.., "rpc", class, "method", "allow"] | [.., "rpc", class, "allow"]
                if is_locked != Some(false) =>
            {
                let methods = self.methods.get_or_insert_default();
                let names = value.split([',', ';']).map(|name| name.trim().to_owned());
                methods.entry((*class).into()).or_default().extend(names);
            }
            _ => {}
        }
    }
}

/// The attribute `enable` or `enabled`. Adobe's documents have both.
fn switch(element: &BytesStart<'_>) -> Result<Option<bool>, String> {
    for attribute in element.attributes() {
        let attribute = attribute.map_err(|error| error.to_string())?;
        if attribute
            .key
            .as_ref()
            .to_ascii_lowercase()
            .starts_with(b"enable")
        {
            return Ok(Some(
                attribute.value.trim_ascii().eq_ignore_ascii_case(b"true"),
            ));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn read(inner: &str) -> Result<Settings, String> {
        let text = format!("<?xml version='1.0'?>\n<Application>\n{inner}</Application>");
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(Settings::read(&wide), Settings::read(text.as_bytes()));
        Settings::read(&wide).map_err(|failure| failure.to_string())
    }

    #[test]
    fn settings_are_read_and_those_of_the_script_are_not_ours() {
        let settings = read(
            "<loadOnStartup> TRUE </loadOnStartup><SWFVerification enabled='false'/>
             <StreamManager><VirtualDirectory><Streams>/old/;/mnt/a&amp;b</Streams><Streams/></VirtualDirectory></StreamManager>
             <Security><RPC enable='false'><Client><Method><Allow>a</Allow></Method></Client></RPC></Security>
             <JSEngine><ApplicationObject><config><Encryption enabled='true'/></config></ApplicationObject></JSEngine>",
        );
        let expected = Settings {
            loads_on_startup: true,
            stream_folders: vec![("old".into(), "/mnt/a&b".into())],
            methods: None,
        };
        assert_eq!(settings, Ok(expected));
    }

    #[test]
    fn a_protection_that_is_lacking_or_unreadable_stops_the_application() {
        let why = read("<SWFVerification enable = 'true'/>").unwrap_err();
        assert!(why.starts_with("Application.xml:3: SWFVerification"));
        assert!(read("<a><RPC enable='true'></a>").is_err());
        assert!(read("<a><b></a>").is_ok());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn no_text_hides_an_allow_list(before in "(<a>|</a>|<b/>|&|;|<|>|'|é| ){0,12}") {
            let settings = read(&format!("{before} <RPC enable='true'/>"));
            prop_assert!(settings.map_or(true, |it| it.methods.is_some()) || before.contains('<'));
        }
    }
}
