//! Log filters of releases up to 0.4.0 name modules of edge and origin that are now in crates of their own.

/// The former modules that became part of another module's crate, with their targets.
const MOVED: [(&str, &str); 4] = [
    (
        "selvage_origin::directory",
        "selvage_origin_service::directory",
    ),
    ("selvage_origin::films", "selvage_origin_recorder::films"),
    ("selvage_origin::fms", "selvage_origin_service::fms"),
    ("selvage_origin::log", "selvage_origin_raft::log"),
];

/// Adds `selvage_edge_jobs::push=debug` to a filter that has `selvage_edge::jobs::push=debug`.
///
/// `selvage_edge=debug` needs no alias, because a filter compares the beginnings of targets.
pub(super) fn with_aliases(filter: &str) -> String {
    let alias = |directive: &str| {
        let crates = [
            ("selvage_edge::", "selvage_edge_"),
            ("selvage_origin::", "selvage_origin_"),
        ];
        let mut names = MOVED.into_iter().chain(crates);
        names.find_map(|(former, now)| Some(format!("{now}{}", directive.strip_prefix(former)?)))
    };
    let aliases = filter.split(',').map(str::trim).filter_map(alias);
    aliases.fold(filter.to_owned(), |all, alias| format!("{all},{alias}"))
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn a_filter_with_former_modules_selects_their_crates() {
        let filter = "warn,selvage_edge::cluster::link=debug,selvage_origin::log=debug,selvage_edge::admin=debug";
        let targets: Targets = with_aliases(filter).parse().unwrap();
        for (target, is_selected) in [
            ("selvage_edge_cluster::link::traffic", true),
            ("selvage_origin_raft::log", true),
            ("selvage_edge::admin", true),
            ("selvage_edge_cluster::streams", false),
            ("selvage_origin_raft::driver", false),
        ] {
            let selected = targets.would_enable(target, &Level::DEBUG);
            assert_eq!(selected, is_selected, "{target}");
        }
    }
}
