//! Large commands of clients that do not publish take turns, so live media does not wait for them.

mod timed {
    use selvage_cluster_tests::lab::Cluster;
    use selvage_cluster_tests::lab::raw::amf::{Amf, bytes};
    use selvage_cluster_tests::lab::raw::{Raw, kind};

    #[test]
    fn a_publisher_is_read_before_a_thousand_large_commands_that_came_earlier() {
        selvage_cluster_tests::lab::process::allow_many_files();
        let settings = "shards = 1\nlimits.connect_time = '1h'";
        let mut cluster = Cluster::with_config(1, "", 1, settings);
        let edge = cluster.edges[0].addr;
        let mut publisher = Raw::connect(edge, "live").unwrap();
        let stream = publisher.create_stream().unwrap();
        publisher.publish(stream, "a").unwrap();
        let mut crowd: Vec<_> = (0..1000).map(|_| Raw::open(edge).unwrap()).collect();

        // A strict array of 60,000 nulls takes one byte for each, and about a millisecond to parse.
        let app = Amf::Object(vec![("app".to_owned(), Amf::text("live"))]);
        let mut connect = bytes(&[Amf::text("connect"), Amf::Number(1.0), app]);
        connect.extend([&[0x0a][..], &60_000_u32.to_be_bytes(), &vec![0x05; 60_000]].concat());
        cluster.edges[0].process.freeze();
        for client in &mut crowd {
            client.set_chunk_size(65_536).unwrap();
            client.send(kind::COMMAND, 0, 0, &connect).unwrap();
            client.socket().set_nonblocking(true).unwrap();
        }
        publisher
            .command(0, "createStream", 9.0, &[Amf::Null])
            .unwrap();
        cluster.edges[0].process.thaw();

        let is_answer = |command: Vec<Amf>| command[1].as_number() == Some(9.0);
        while !publisher.read().unwrap().command().is_some_and(is_answer) {}
        let answered = crowd
            .iter_mut()
            .filter_map(|it| it.socket().peek(&mut [0]).ok())
            .count();
        assert!(answered < crowd.len() / 2, "{answered} commands came first");
    }
}
