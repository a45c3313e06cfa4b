//! Which elements of `Application.xml` an application would miss. An element counts unless it is known to be harmless.

/// Elements that apply, with all that they contain.
const APPLIED: &str =
    "applicationobject loadonstartup clientaccess rpc swfverification protectedrtmp encryption";

/// Elements that only tune Adobe's server, with all that they contain.
const TUNING: &str = "accumulatediframes adaptorid aggregatemessages autocommit bandwidth bandwidthdetection cacheprefix \
    combinesamples connections debug diagnostic enhancedseek httptunnel keyframeinterval maxbufferretries maxgcskipcount \
    maxlatency maxmessagesizelosslessvideo maxstreamsbeforegc msgqueue objectencoding outchunksize process publishtimeout \
    queue resyncdepth runtimesize sendduplicateonmetadata sendduplicatestart sendsilence throttleboundaryrequest \
    throttledisplayinterval throttleloads useragent windowsperack";

/// Why an element has no effect, if the application would miss it. `path` is in lower case, and `name` is as it is written.
pub(super) fn lacking(path: &[&str], name: &str, value: &str) -> Option<String> {
    let is_in = |list: &str| list.split(' ').any(|it| path.contains(&it));
    let advice = match (path, value.to_ascii_lowercase().as_str()) {
        _ if value.is_empty() || is_in(APPLIED) || is_in(TUNING) => return None,
        ([.., "fileobject", "virtualdirectory"], _) => {
            return Some(
                "FileObject is not supported: File reaches only the folder of the application"
                    .to_owned(),
            );
        }
        ([.., "scriptlibpath"], _) if !value.starts_with("${") => {
            return Some(
                "ScriptLibPath is not supported: copy the library into the application".to_owned(),
            );
        }
        ([.., "virtualdirectory", "streams"], _) if value.contains("${") => {
            return Some(
                "variables of fms.ini are not supported: write the folder here".to_owned(),
            );
        }
        ([.., "allowhttptunnel" | "eraseonpublish"] | [.., "redirect", "allow"], "false") => "",
        // These apply, or turn something off, or are Adobe's defaults.
        ([.., "scriptlibpath"] | [.., "virtualdirectory", "streams"], _)
        | (_, "false" | "0" | "-1")
        | (
            [
                ..,
                "allowhttptunnel" | "eraseonpublish" | "unrestrictedauth",
            ]
            | [.., "redirect", "allow"],
            "true",
        )
        | ([.., "maxappidletime"], "1200")
        | ([.., "maxunprocessedchars"], "4096")
        | ([.., "bandwidthcap", _], "5000000" | "10000000")
        | ([.., "proxy", "type"], "http")
        | ([.., "redirect", "max"], "10") => return None,
        ([.., "maxduration" | "maxdurationcap"], _) => ": pass the seconds to Stream.record",
        ([.., "maxappidletime"], _) => ": set apps.idle",
        ([.., "maxtimeout"], _) => ": set apps.event_time",
        ([.., "bandwidthcap", _], _) => ": call Client.setBandwidthLimit",
        ([.., "storagedir" | "duplicatedir"], _) => {
            ": recordings and shared objects are in Selvage's own storage"
        }
        _ => "",
    };
    Some(format!("{name} has no effect{advice}"))
}
