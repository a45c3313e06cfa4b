//! Reports the clients that the gate refuses although the operator probably wants them.

use access::gate::{Closed, OldKey};
use problems::{Code, Inspection, Subject};

use super::Gate;

/// One missing rule may close all channels, and every edge reports them.
const CLOSED_SHOWN: usize = 8;

impl Gate {
    pub(super) fn inspect_lockouts(&self, inspection: &mut Inspection) {
        let (within, now) = (inspection.settings.long_stall(), self.now());
        let old_keys = self.machine().old_keys(within, now);
        for OldKey {
            name,
            stream,
            address,
            ..
        } in old_keys
        {
            let cause = format!(
                "An encoder at {address} keeps trying a replaced or expired secret of the key {name}."
            );
            match stream {
                Some(stream) => inspection.find(Code::OldKey, Subject::stream(&stream), &cause),
                None => inspection.find_here(Code::OldKey, &name, &cause),
            };
        }
        let missing = self.machine().missing_scripts();
        for app in missing {
            let cause = format!(
                "The script of the application {app} is missing, so its clients are refused."
            );
            inspection.find_here(Code::ScriptMissing, &app, &cause);
        }
        let unguarded = self.machine().missing_rules();
        for verb in unguarded.verbs() {
            let cause = format!(
                "Access rules have guarded {verb}, and the configuration of this edge has none. So nobody may {verb} here."
            );
            let found = inspection.find_here(Code::RulesMissing, &verb.to_string(), &cause);
            found.confirm = std::time::Duration::ZERO;
        }
        let closed = self.machine().closed_channels(CLOSED_SHOWN);
        for closed in closed {
            let (channel, cause) = match closed {
                Closed::ToEverybody(it) => (
                    it,
                    "The channel is public, but no access rule allows to play its stream.",
                ),
                Closed::ToTokens(it) => (
                    it,
                    "The channel admits tokens, but access.tokens.about lacks play.",
                ),
            };
            inspection.find(Code::ChannelClosed, Subject::stream(&channel.path()), cause);
        }
    }
}
