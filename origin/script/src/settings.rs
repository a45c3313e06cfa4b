//! `Application.xml`: the settings of Flash Media Server for one application.

mod lacking;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

use self::lacking::lacking;
use crate::{Failure, Finding, source};

/// The name of the file, in any letter case.
pub const SETTINGS_FILE: &str = "Application.xml";

/// What Selvage uses of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `LoadOnStartup`: the default instance runs without clients.
    pub loads_on_startup: bool,
    /// `VirtualDirectory/Streams`: prefixes of stream names, without slashes at their ends, and their folders.
    pub stream_folders: Vec<(String, String)>,
    /// `SharedObjManager/ClientAccess` is `false`: only scripts use shared objects.
    pub forbids_objects: bool,
    /// `Security/RPC`: the only methods that peers may call, by class in lower case. `None` allows all.
    pub(crate) methods: Option<BTreeMap<String, BTreeSet<String>>>,
    /// Settings that scripts or streams depend on, and that have no effect here.
    pub(crate) findings: Vec<Finding>,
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
        let (why, is_fatal) = match settings.read_all(&text, &mut reader) {
            _ if text.contains('\0') => (source::HAS_NUL.to_owned(), true),
            Ok(None) => return Ok(settings),
            Ok(Some(name)) => (format!("{name} is turned on, and Selvage lacks it"), true),
            Err(why) => {
                let lower = text.to_lowercase();
                let mut names = PROTECTIONS.iter().chain(&["rpc", "clientaccess"]);
                (why, names.any(|it| lower.contains(&format!("<{it}"))))
            }
        };
        let at = usize::try_from(reader.buffer_position()).unwrap_or(usize::MAX);
        let lines = text.bytes().take(at).filter(|byte| *byte == b'\n').count();
        if !is_fatal {
            settings.findings.push(Finding {
                file: SETTINGS_FILE.to_owned(),
                line: lines + 1,
                message: format!(
                    "the rest of the file is ignored: {}",
                    crate::failure::line(why)
                ),
            });
            return Ok(settings);
        }
        Err(Failure {
            file: SETTINGS_FILE.to_owned(),
            line: u32::try_from(lines + 1).unwrap_or_default(),
            ..Failure::new(why)
        })
    }

    /// Adds the restrictions of an archive's file to those of the file beside the archive.
    pub(crate) fn restrict(&mut self, packed: Self) {
        self.forbids_objects |= packed.forbids_objects;
        self.findings.extend(packed.findings);
        match (&mut self.methods, packed.methods) {
            (Some(own), Some(packed)) => {
                for (class, names) in own {
                    names.retain(|name| packed.get(class).is_some_and(|it| it.contains(name)));
                }
            }
            (own @ None, packed) => *own = packed,
            (Some(_), None) => {}
        }
    }

    /// The settings in the folder of an application; the defaults if they cannot be read.
    #[must_use]
    pub fn in_folder(folder: &Path) -> Self {
        let mut names = [SETTINGS_FILE, "application.xml", "APPLICATION.XML"].into_iter();
        let bytes = names.find_map(|name| std::fs::read(folder.join(name)).ok());
        Self::read(&bytes.unwrap_or_default()).unwrap_or_default()
    }

    /// Stops at a protection that is turned on, and returns its name.
    fn read_all(
        &mut self,
        text: &str,
        reader: &mut Reader<&[u8]>,
    ) -> Result<Option<String>, String> {
        let (mut path, mut content) = (Vec::<String>::new(), String::new());
        let (mut is_locked, mut line, mut counted) = (None, 1, 0);
        // The element that was opened last has an attribute that turns it on, and no children.
        let mut is_on = false;
        reader.config_mut().expand_empty_elements = true;
        loop {
            match reader.read_event().map_err(|error| error.to_string())? {
                Event::Start(_) if path.len() >= DEPTH_MAX => {
                    return Err("the elements are nested too deeply".to_owned());
                }
                Event::Start(element) => {
                    let name = element.name().into_inner().to_owned();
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
                    is_on = switch(&element) == Ok(Some(true));
                    path.push(lower);
                    content.clear();
                }
                Event::Text(text) => content.push_str(&text),
                Event::CData(text) => content.push_str(&text),
                Event::GeneralRef(name) => {
                    let entity = format!("&{};", &*name);
                    content.push_str(&quick_xml::escape::unescape(&entity).unwrap_or_default());
                }
                Event::End(element) => {
                    let names: Vec<&str> = path.iter().map(String::as_str).collect();
                    self.set(&names, content.trim(), is_locked);
                    let value = match content.trim() {
                        "" if is_on => "true",
                        value => value,
                    };
                    let name = element.name().into_inner();
                    is_on = false;
                    if let Some(message) = lacking(&names, name, value) {
                        let at = usize::try_from(reader.buffer_position()).unwrap_or(counted);
                        let passed = text.as_bytes().get(counted..at).unwrap_or_default();
                        (line, counted) = (line + memchr::memchr_iter(b'\n', passed).count(), at);
                        self.findings.push(Finding {
                            file: SETTINGS_FILE.to_owned(),
                            line,
                            message,
                        });
                    }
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
            [.., "sharedobjmanager", "clientaccess"] => {
                self.forbids_objects = !value.eq_ignore_ascii_case("true");
            }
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
            .starts_with("enable")
        {
            return Ok(Some(
                attribute.value.trim_ascii().eq_ignore_ascii_case("true"),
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
        let units = std::iter::once(0xfeff).chain(text.encode_utf16());
        let wide: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
        let unmarked = Settings::read(&wide[2..]).unwrap_err();
        assert_eq!(unmarked.message, source::HAS_NUL);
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
            forbids_objects: false,
            methods: None,
            findings: Vec::new(),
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

    #[test]
    fn folders_that_would_be_missed_are_findings() {
        let settings = read(
            "<VirtualDirectory><Streams>/;${VOD_DIR}</Streams></VirtualDirectory>
             <ScriptLibPath>${APP.JS_SCRIPTLIBPATH}</ScriptLibPath><ScriptLibPath/>
             <FileObject><VirtualDirectory>/a;/mnt/a</VirtualDirectory></FileObject>",
        );
        let lines: Vec<_> = settings
            .unwrap()
            .findings
            .iter()
            .map(|it| it.line)
            .collect();
        assert_eq!(lines, [3, 5]);
    }

    #[test]
    fn every_element_that_is_not_known_to_be_harmless_is_a_finding() {
        let findings = |inner| {
            let all = read(inner).unwrap().findings.into_iter();
            let words = all.map(|it| it.message.split(' ').next().unwrap().to_owned());
            words.collect::<Vec<_>>().join(" ")
        };
        let missed = "<Recording><MaxDuration>60</MaxDuration><MaxSize>9</MaxSize></Recording><Unheard>x</Unheard>
            <AllowHTTPTunnel>false</AllowHTTPTunnel><Audio><NotifyAudioStop enabled='true'/></Audio>";
        assert_eq!(
            findings(missed),
            "MaxDuration MaxSize Unheard AllowHTTPTunnel NotifyAudioStop"
        );
        let harmless = "<Recording><MaxDuration>-1</MaxDuration></Recording><MaxAppIdleTime>1200</MaxAppIdleTime>
            <Live><Queue enabled='true'><MaxQueueSize>9</MaxQueueSize></Queue></Live>";
        assert_eq!(findings(harmless), "");
        assert_eq!(findings("<a><b></a>"), "the");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_folder_is_read_as_it_was_written(prefix in "[a-z]{0,5}", folder in "/[a-zé&<>'\";/]{1,20}") {
            let escaped = quick_xml::escape::escape(&folder);
            let settings = read(&format!("<VirtualDirectory><Streams>/{prefix};{escaped}</Streams></VirtualDirectory>"));
            prop_assert_eq!(settings.unwrap().stream_folders, [(prefix, folder.clone())]);
        }

        #[test]
        fn any_elements_are_read_within_their_lines(
            text in "(</?(a|RPC|FileObject|VirtualDirectory|Streams|Encryption)( enabled='true')?/?>|<!--|-->|&amp;|&|;|é|\n){0,30}"
        ) {
            crate::fuzzing::settings(text.as_bytes());
        }

        #[test]
        fn no_text_hides_an_allow_list(before in "(<a>|</a>|<b/>|&|;|<|>|'|é| ){0,12}") {
            let settings = read(&format!("{before} <RPC enable='true'/>"));
            prop_assert!(settings.map_or(true, |it| it.methods.is_some()) || before.contains('<'));
        }
    }
}
