//! Clients of a script that use several servers: `MultiConnection` in Rust and JavaScript, and the command line.

mod commands;
mod earlier;
mod endings;
mod facade;
mod mirror;
mod plain;
mod program;
mod relay;
mod rooms;
mod scenarios;
mod streams;
mod workload;

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, Settings, until, until_some};
use tempfile::TempDir;

/// `add` is not idempotent, so a repetition shows.
const SCRIPT: &str = "
var events = [], count = 0;
application.onConnect = function (client, name) {
    if (name == 'mallory') return application.rejectConnection(client, 'not on the list');
    client.name = name;
    client.writeAccess = 'open';
    events.push('+' + name);
    client.call('welcome', null, name);
    return true;
};
application.onDisconnect = function (client) { events.push('-' + client.name); };
Client.prototype.who = function () { return this.name + '/' + arguments.length; };
Client.prototype.address = function () { return this.uri; };
Client.prototype.evict = function () {
    for (var i = application.clients.length - 1; i >= 0; i--) {
        if (application.clients[i] != this) application.disconnect(application.clients[i]);
    }
    return true;
};
Client.prototype.events = function () { return events.join(); };
Client.prototype.present = function () { return application.clients.length; };
Client.prototype.add = function (step) {
    count += step || 1;
    application.broadcastMsg('added', count);
    return count;
};
Client.prototype.ask = function () {
    var client = this;
    client.call('question', { onResult: function (answer) { client.call('answered', null, answer); } });
    return true;
};";

/// One origin and two edges with the application `app`.
struct ScriptedCluster {
    cluster: Cluster,
    _folder: TempDir,
    _settings: Settings,
}

impl ScriptedCluster {
    /// The instances are running when it returns, so a busy machine does not use up a client's time for its setup.
    fn start(instances: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("app")).unwrap();
        std::fs::write(folder.path().join("app/main.asc"), SCRIPT).unwrap();
        let apps = format!("[apps]\nevent_time = '60s'\nfolder = {:?}", folder.path());
        let settings = Settings::new(&apps);
        let setup = Self {
            cluster: Cluster::start_configured(1, &settings.args(), 2, &[]),
            _folder: folder,
            _settings: settings,
        };
        for instance in instances {
            until("the script rejects a client", PLAYER, || {
                let mallory = Caller::connect(&setup.url(0, instance), "mallory");
                let answer = until_some("an answer", SOON, || mallory.heard().pop());
                answer.contains("not on the list")
            });
        }
        setup
    }

    fn url(&self, edge: usize, instance: &str) -> String {
        self.cluster.url(edge, "app", instance)
    }
}
