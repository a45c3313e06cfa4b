//! Applications (`main.asc`).

mod bandwidth;
mod bounds;
mod cases;
mod deploy;
mod destinations;
mod durable;
mod finding;
pub(crate) mod fms_admin;
mod fms_logins;
mod groups;
mod import;
mod input;
mod neighbours;
mod order;
mod peers;
mod publishing;
mod reference;
mod samples;
mod scripts;
mod served;
mod speed;

use selvage_cluster_tests::lab::Cluster;
use selvage_cluster_tests::lab::caller::Caller;

/// The beginning of an origin's table `apps`. The time for an event is wall time, which a busy
/// machine can use up while a script does next to nothing.
const APPS: &str = "[apps]\nevent_time = '60s'\n";

/// A cluster with these applications and their scripts. `apps_keys` continue the table `apps`, and all nodes have `shared_keys`.
fn with_scripts(
    origins: usize,
    edges: usize,
    scripts: &[(&str, &str)],
    apps_keys: &str,
    shared_keys: &str,
) -> Cluster {
    let folder = tempfile::tempdir().unwrap();
    let apps = folder.path().join("apps");
    for (name, script) in scripts {
        std::fs::create_dir_all(apps.join(name)).unwrap();
        std::fs::write(apps.join(name).join("main.asc"), script).unwrap();
    }
    let config = format!("{shared_keys}\n{APPS}folder = {apps:?}\n{apps_keys}");
    Cluster::start_in(folder, origins, &config, edges, shared_keys)
}

/// Connects to an application, with `name` as the argument of `connect`.
fn connect(cluster: &Cluster, edge: usize, app: &str, name: &str) -> Caller {
    Caller::connect(&format!("rtmp://{}/{app}", cluster.public(edge)), name)
}
