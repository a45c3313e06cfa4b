//! Typing errors around secrets, in configurations and in commands.

use std::os::unix::fs::PermissionsExt as _;

use node::config::{Holds, Sources, Validate, settings};
use node::failure::chain;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Finished, Process, SOON, ports};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::canaries::{Canaries, canary};

/// The error or the printed configuration.
fn outcome<T: DeserializeOwned + Serialize + Default + Validate>(
    sources: Sources,
) -> Result<String, String> {
    let loaded = sources.load::<T>();
    loaded.map(|it| it.to_string()).map_err(|it| chain(&it))
}

/// The ways to mistype a line.
fn slips(line: &str) -> Vec<String> {
    let mut all = vec![String::new(), format!("{line}\n{line}")];
    let Some((key, value)) = line.split_once(" = ") else {
        all.push(line.replace("[[", "[").replace("]]", "]"));
        all.push(format!("[{line}]"));
        all.push(line.replacen(']', "", 1));
        return all;
    };
    let bare = &value[1..value.len() - 1];
    all.extend([
        format!("{key} = {bare}"),
        format!("{key} = \"{bare}"),
        format!("{key} = \"\"\"{bare}"),
        format!("{key} = \"{bare}\\q\""),
        format!("{key} = [{value}]"),
        format!("{key} = {{ {value} = {value} }}"),
        format!("{key} {value}"),
        format!("{key}x = {value}"),
        format!("{key}_file = {value}"),
        format!("{value} = true"),
        format!("{value} = 1\n{value} = 2"),
    ]);
    all
}

fn mistype<T: DeserializeOwned + Serialize + Default + Validate>(canaries: &Canaries, text: &str) {
    let load = |text: &str| outcome::<T>(Sources::new().text("the.toml", text));
    load(text).unwrap();
    let lines: Vec<_> = text.lines().collect();
    for (at, line) in lines.iter().enumerate() {
        // A quote that is closed only at the end of the file swallows all secrets after it.
        let key = line.split_once(" = ").map(|(key, _)| key);
        let swallowing = key.map(|key| (format!("{key} = '''a"), "'''"));
        let others = slips(line).into_iter().map(|it| (it, ""));
        for (slip, end) in others.chain(swallowing) {
            let text = [&lines[..at], &[&slip], &lines[at + 1..], &[end]].concat();
            let (Ok(said) | Err(said)) = load(&text.join("\n"));
            canaries.are_not_in(&slip, &said);
        }
    }
}

/// Gives a secret to every setting and table, from a file and from a variable.
fn misplace<T: DeserializeOwned + Serialize + Default + Validate>(
    canaries: &Canaries,
    base: &Sources,
) {
    for (setting, holds) in settings::<T>() {
        let steps: Vec<_> = setting.split('.').collect();
        let secret = canary(&setting);
        for depth in 1..=steps.len() {
            for value in [&secret, &format!("rtmp://amy:{secret}@host/live/{secret}")] {
                let nest = |inner: String, step: &&str| match *step {
                    "0" => format!("[{inner}]"),
                    _ => format!("{{ {step} = {inner} }}"),
                };
                let nested = steps[1..depth]
                    .iter()
                    .rev()
                    .fold(format!("{value:?}"), nest);
                let top = steps[0];
                let file = base.clone().text("the.toml", format!("{top} = {nested}"));
                let name = format!("SELVAGE_{}", top.to_uppercase());
                for sources in [file, base.clone().variables([(name, nested)])] {
                    match outcome::<T>(sources) {
                        // A setting for any text, such as a name, cannot know that it got a secret.
                        Ok(_) if holds == Holds::Public && *value == secret => {}
                        Ok(said) | Err(said) => canaries.are_not_in(&setting, &said),
                    }
                }
            }
        }
    }
}

fn run(canaries: &Canaries, arguments: &[&str]) -> Finished {
    let mut command = selvage();
    command.args(arguments).current_dir(canaries.folder.path());
    let finished = Process::spawn("selvage", &command).wait(SOON);
    let said = format!("{}{}", finished.stdout, finished.stderr);
    canaries.are_not_in(&arguments.join(" "), &said);
    finished
}

#[test]
fn no_typing_error_in_a_configuration_shows_a_secret() {
    let canaries = Canaries::new(ports::free(1)[0]);
    let edge = format!("origins = ['host:1']\n{}", canaries.edge(true));
    mistype::<edge_config::Config>(&canaries, &edge);
    mistype::<origin_config::Config>(&canaries, &canaries.origin());
    let of_edge = Sources::new().or_default("origins", ["host:1"]);
    misplace::<edge_config::Config>(&canaries, &of_edge);
    misplace::<origin_config::Config>(&canaries, &Sources::new());
}

#[test]
fn a_secret_in_place_of_its_file_is_not_shown_and_the_setting_is_named() {
    let canaries = Canaries::new(ports::free(1)[0]);
    let (any, nobody) = (ports::any(), ports::free(1)[0]);
    let edge = format!(
        "origins = ['{nobody}']\nlisten = {{ rtmp = '{any}', rtmps = '{any}', http = '{any}' }}\n{}",
        canaries.edge(false)
    );
    let origin = format!("listen = '{any}'\nhttp = '{any}'\n{}", canaries.origin());
    for (role, text) in [("edge", &edge), ("origin", &origin)] {
        let file = canaries.write("the.toml", text);
        let check = || run(&canaries, &[role, "--config", &file, "--check"]);
        assert!(!check().well(role).stderr.contains("chmod"));
        for path in [canaries.folder.path(), file.as_ref()] {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        let is_warned = check().well(role).stderr.contains("chmod o-r");
        assert_eq!(is_warned, node::private::is_readable_by_all(file.as_ref()));

        let lines: Vec<_> = text.lines().collect();
        for (at, line) in lines.iter().enumerate() {
            let key = line.split(' ').next().unwrap();
            if !key.ends_with("_file") && !line.ends_with("key.pem\"") {
                continue;
            }
            let slip = format!("{key} = {:?}", canary(key));
            let text = [&lines[..at], &[&slip], &lines[at + 1..]].concat();
            canaries.write("the.toml", &text.join("\n"));
            let Finished { status, stderr, .. } = check();
            assert_eq!(status.code(), Some(64), "{line}: {stderr}");
            assert!(stderr.contains(key), "{line}: {stderr}");
        }
    }
    let text = format!("\n[push]\nkey = {:?}", canary("key"));
    canaries.write("selvage.toml", &text);
    let said = run(&canaries, &["serve"]).stderr;
    let expected = "selvage.toml:2: `push` is a table, expected a list of tables: write [[push]]";
    assert!(said.contains(expected), "{said}");
}

#[test]
fn no_mistyped_command_shows_a_secret() {
    let nobody = ports::free(1)[0];
    let (canaries, secret) = (Canaries::new(nobody), canary("argument"));
    for line in [
        "pull add live/a more rtsp://amy:CANARY@SERVER/a",
        "pull add live/a rtsp://amy:cnry1 cnry2 cnry3@SERVER/a",
        "pull rtsp://amy:CANARY@SERVER/a",
        "push add live/a rtmp://SERVER/live CANARY",
        "push add live/a rtmp://SERVER/live --key-file CANARY --admin SERVER",
        "key new amy --key-file CANARY --admin SERVER",
        "status --admin=http://amy:CANARY@SERVER",
        "status --token-file CANARY --admin SERVER",
        "publish rtmp://SERVER/live/CANARY rtmp://SERVER/live/a",
        "play rtmpp://SERVER/live/CANARY",
        "play rtmp://amy:CANARY@SERVER/live/a",
        "peer listen rtmpf://amy:CANARY@SERVER/a",
        "edge --origins http://amy:CANARY@SERVER/a",
        "serve --config rtmp://SERVER/live/CANARY",
    ] {
        let line = line.replace("SERVER", &nobody.to_string());
        let words: Vec<_> = line
            .split(' ')
            .map(|it| it.replace("CANARY", &secret))
            .collect();
        let finished = run(&canaries, &Vec::from_iter(words.iter().map(String::as_str)));
        assert!(
            !finished.status.success() && !finished.stderr.is_empty(),
            "{line}"
        );
    }
}
