//! Parts of the API that an instance gets when its script first uses them.

use std::sync::Arc;

use crate::open::Open;
use amf::Value;
use amf::value::TypedObject;
use selvage_script::{Action, Event, Host, Idle, Isolate, Scripts};

fn start(source: &str, host: Box<dyn Host>) -> Isolate {
    let setup = crate::setup("a/b", Scripts::single(source));
    Isolate::start(setup, host).unwrap_or_else(|why| panic!("{why}"))
}

fn traces(isolate: &mut Isolate) -> Vec<String> {
    let actions = std::iter::from_fn(|| isolate.poll_action());
    let texts = actions.filter_map(|action| {
        if let Action::Trace(text) | Action::Warn(text) = action {
            Some(text)
        } else {
            None
        }
    });
    texts.collect()
}

#[test]
fn scripts_see_all_classes_and_may_replace_them() {
    let source = "
        Stream.prototype.label = function() { return this.type + ':' + this.name; };
        trace([typeof File, typeof XMLSocket, typeof NetServices, typeof this.LoadVars].join());
        trace(Stream.get('x').label());
        function NetStream() { this.mine = true; }
        XML = function() { this.mine = true; };
        trace(new NetConnection() instanceof NetConnection);
        trace(new NetStream().mine, new XML().mine, new XMLNode(3, 'a').nodeValue);
        for (var name in this) if (name == 'Stream' || name == 'File') trace('seen ' + name);
    ";
    let mut isolate = start(source, Box::new(Idle));
    assert_eq!(
        traces(&mut isolate),
        [
            "function,function,object,function",
            "flv:x",
            "true",
            "true true a"
        ]
    );
}

#[test]
fn an_idle_instance_is_small() {
    let chat =
        "application.onConnect = function(client, name) { client.name = name; return true; }";
    let mut isolate = start(chat, Box::new(Idle));
    isolate.handle(Event::Start, 0);
    isolate.handle(Event::connect(1, ["amy".into()]), 0);
    // The engine itself has 166 kB.
    assert!(isolate.memory() < 310_000, "{}", isolate.memory());
}

#[test]
fn formats_of_a_stream_are_objects_of_their_own() {
    let source = "
        application.onPublish = function(client, stream) {
            var packed = Stream.get('f4f:' + stream.name), film = Stream.get('mp4:' + stream.name + '.f4v');
            trace(packed.type, packed.name, film.type, film.name, packed === stream, Stream.get('f4f:cam') === packed);
            packed.record();
            trace(packed.play(stream.name, -1, -1), stream.play(stream.name));
            film.play(stream.name, -1, -1);
        }";
    let mut isolate = start(source, Box::new(Idle));
    isolate.handle(Event::connect(1, []), 0);
    let publish = Event::Publish {
        client: 1,
        name: "cam".into(),
        query: String::new(),
        mode: "live",
    };
    isolate.handle(publish, 0);
    let actions: Vec<Action> = std::iter::from_fn(|| isolate.poll_action()).collect();
    let texts = actions.iter().filter_map(|action| {
        if let Action::Trace(text) = action {
            Some(text.as_str())
        } else {
            None
        }
    });
    assert_eq!(
        texts.collect::<Vec<_>>(),
        ["f4f cam mp4 cam.f4v false true", "true true"]
    );
    // Only the film is another stream; the others are one, which is recorded.
    let played = |action: &&Action| matches!(action, Action::Play { .. });
    assert_eq!(actions.iter().filter(played).count(), 1);
    let recorded = |action: &Action| matches!(action, Action::Record { name, .. } if name == "cam");
    assert!(actions.iter().any(recorded), "{actions:?}");
}

#[test]
fn a_net_stream_reports_only_what_it_publishes() {
    let source = "
        nc = new NetConnection(); nc.connect('rtmp://localhost/live');
        ns = new NetStream(nc);
        ns.onStatus = function(info) { trace(info.code); };
        ns.attach(Stream.get('cam')); ns.publish('copy');";
    let mut isolate = start(source, Box::new(Open));
    let actions: Vec<Action> = std::iter::from_fn(|| isolate.poll_action()).collect();
    let Some(Action::Play { stream, .. }) = actions.last() else {
        panic!("{actions:?}")
    };
    for code in ["NetStream.Play.Start", "NetStream.Publish.Start"] {
        let info = Value::object([("code", Value::from(code))]);
        isolate.handle(
            Event::Stream {
                stream: *stream,
                info,
            },
            0,
        );
    }
    assert_eq!(traces(&mut isolate), ["NetStream.Publish.Start"]);
}

#[test]
fn texts_come_and_go_over_an_xml_socket() {
    let source = "
        socket = new XMLSocket();
        socket.onConnect = function(isOpen) { trace('open ' + isOpen, this.send('<hi/>')); };
        socket.onXML = function(xml) { trace(xml.firstChild.nodeName, xml.firstChild.attributes.n); };
        socket.onClose = function() { trace('closed', this.send('x')); };
        trace(socket.connect('example.com', 5222), socket.connect('example.com', 99999));
        socket.connect(null, 5222);";
    let mut isolate = start(source, Box::new(Open));
    let opened = |actions: &[Action]| {
        let opened = actions.iter().filter_map(|action| {
            if let Action::OpenSocket {
                socket, host, port, ..
            } = action
            {
                Some((*socket, host.clone(), *port))
            } else {
                None
            }
        });
        opened.collect::<Vec<_>>()
    };
    let actions: Vec<Action> = std::iter::from_fn(|| isolate.poll_action()).collect();
    assert!(actions.contains(&Action::Trace("true false".into())));
    assert!(actions.contains(&Action::CloseSocket { socket: 1 }));
    let expected = [
        (1, "example.com".into(), 5222),
        (3, "localhost".into(), 5222),
    ];
    assert_eq!(opened(&actions), expected);
    let socket = 3;
    // The first socket is not the script's any more.
    for (socket, is_open) in [(1, false), (socket, true)] {
        isolate.handle(Event::SocketOpened { socket, is_open }, 0);
    }
    let sent = Action::SendSocket {
        socket,
        text: "<hi/>".into(),
    };
    assert_eq!(isolate.poll_action(), Some(sent));
    let text = "<message n='1'/>".to_owned();
    isolate.handle(Event::SocketData { socket, text }, 0);
    isolate.handle(Event::SocketClosed { socket }, 0);
    assert_eq!(
        traces(&mut isolate),
        ["open true true", "message 1", "closed false"]
    );
    let refused = "new XMLSocket().connect('example.com', 80)";
    let refused = traces(&mut start(&format!("trace({refused})"), Box::new(Idle)));
    assert!(refused[0].contains("apps.connect"), "{refused:?}");
    assert_eq!(refused[1], "false");
}

#[test]
fn a_script_measures_how_fast_a_client_is() {
    let source = "application.onConnect = function(client) { var s = client.getStats(); trace(s.bytes_in, s.bytes_out); }";
    let mut isolate = start(source, Box::new(Open));
    isolate.handle(Event::connect(1, []), 0);
    assert_eq!(traces(&mut isolate), ["10 20"]);
}

#[test]
fn checking_the_bandwidth_ends_with_figures_or_without() {
    let source = "application.onConnect = function(client) { this.acceptConnection(client); client.checkBandwidth(); }";
    // The lengths of what a client gets, and the last call to it.
    let check = |is_answered: bool| {
        let mut isolate = start(source, Box::new(Open));
        isolate.handle(Event::connect(1, []), 0);
        let mut lengths = Vec::new();
        while let Some(action) = isolate.poll_action() {
            let Action::Call {
                call, method, args, ..
            } = action
            else {
                continue;
            };
            if method == "onBWDone" {
                return (lengths, args);
            }
            assert_eq!(method, "onBWCheck");
            lengths.push(args[0].as_str().unwrap().len());
            let answer = Event::Answer {
                call,
                is_result: is_answered,
                value: 0.0.into(),
            };
            isolate.handle(answer, 0);
        }
        panic!("it does not end: {lengths:?}")
    };
    let (lengths, figures) = check(true);
    assert_eq!(lengths[..3], [0, 0, 16_384]);
    assert_eq!(figures.len(), 4);
    let [speed, kilobits, seconds] = [0, 1, 2].map(|place| figures[place].as_f64().unwrap());
    assert_eq!(kilobits, *lengths.last().unwrap() as f64 * 8.0 / 1000.0);
    assert!((speed - kilobits / seconds).abs() <= 0.5, "{figures:?}");
    assert_eq!(check(false), (vec![0], vec![]));
}

#[test]
fn an_xml_socket_takes_a_document_apart_that_arrives_little_by_little() {
    let source = "
        socket = new XMLSocket('stream');
        socket.onData = function(text) { trace(text); };
        socket.onClose = function() { trace('closed'); };
        socket.connect('example.com', 5222);";
    let document = "<?xml version='1.0'?><stream:stream to=\"a>b\"> <a/>\n<m><t>x<![CDATA[</m>]]></t><!-- </m> --></m> \
                    <p k='1'>y</p></stream:stream>";
    let parts = [
        "<stream:stream to=\"a>b\">",
        "<a/>",
        "<m><t>x<![CDATA[</m>]]></t><!-- </m> --></m>",
        "<p k='1'>y</p>",
        "</stream:stream>",
    ];
    for size in [1, 2, 7, document.len()] {
        let mut isolate = start(source, Box::new(Open));
        assert!(matches!(
            isolate.poll_action(),
            Some(Action::OpenSocket {
                is_stream: true,
                ..
            })
        ));
        for text in document.as_bytes().chunks(size) {
            let text = String::from_utf8(text.to_vec()).unwrap();
            isolate.handle(Event::SocketData { socket: 1, text }, 0);
        }
        assert_eq!(traces(&mut isolate), parts, "pieces of {size}");
        let text = format!("<s><a>{}", "x".repeat(5000));
        isolate.handle(Event::SocketData { socket: 1, text }, 0);
        assert_eq!(traces(&mut isolate), ["<s>", "closed"]);
    }
}

#[test]
fn a_script_limits_what_a_client_is_sent() {
    let source = "
        application.onConnect = function(client) {
            var limits = function() { return client.getBandwidthLimit(0) + ' ' + client.getBandwidthLimit(1); };
            trace(limits());
            client.setBandwidthLimit(5000.5, 200);
            trace(limits());
            client.setBandwidthLimit(0, 300);
            client.setBandwidthLimit('x');
            trace(limits());
        }";
    let mut isolate = start(source, Box::new(Open));
    isolate.handle(Event::connect(1, []), 0);
    let (mut limits, mut traced) = (Vec::new(), Vec::new());
    while let Some(action) = isolate.poll_action() {
        if let Action::Limit { client, bytes } = action {
            limits.push((client, bytes));
        } else if let Action::Trace(text) = action {
            traced.push(text);
        }
    }
    assert_eq!(limits, [(1, 5000)]);
    assert_eq!(traced, ["0 0", "200 5000", "300 5000"]);
}

#[test]
fn a_table_from_a_remoting_service_is_a_record_set() {
    let source = "
        application.onConnect = function(client, rows) {
            trace(rows.getLength(), rows.getColumnNames(), rows.items[1].name, rows.getItemAt(0).age);
            rows.addItem({ name: 'eve', age: 20 });
            rows.sortItemsBy('age', 'DESC');
            var old = rows.filter(function(row, least) { return row.age > least; }, 30);
            trace(old.getLength(), old.getItemID(0));
            this.acceptConnection(client);
            client.call('rows', null, rows);
        }";
    let text = |words: &[&str]| Value::array(words.iter().map(|word| Value::from(*word)));
    let row = |name: &str, age: f64| Value::array([name.into(), age.into()]);
    let table = |rows: Vec<Value>| {
        Value::object([
            ("totalCount", Value::from(rows.len() as f64)),
            ("initialData", Value::array(rows)),
            ("cursor", 1.0.into()),
            ("serviceName", "PageAbleResult".into()),
            ("columnNames", text(&["name", "age"])),
            ("version", 1.0.into()),
        ])
    };
    let typed = |info: Value| {
        let object = TypedObject {
            class: "RecordSet".into(),
            pairs: vec![("serverInfo".into(), info)],
            ..TypedObject::default()
        };
        Value::TypedObject(Arc::new(object))
    };
    let mut isolate = start(source, Box::new(Idle));
    let (amy, bob) = (row("amy", 40.0), row("bob", 30.0));
    let rows = typed(table(vec![amy.clone(), bob.clone()]));
    isolate.handle(Event::connect(1, [rows]), 0);
    let actions: Vec<Action> = std::iter::from_fn(|| isolate.poll_action()).collect();
    let sent = actions.iter().find_map(|action| {
        if let Action::Call { args, .. } = action {
            Some(args.clone())
        } else {
            None
        }
    });
    assert_eq!(
        sent,
        Some(vec![typed(table(vec![amy, bob, row("eve", 20.0)]))])
    );
    for trace in ["2 name,age bob 40", "1 0"] {
        assert!(
            actions.contains(&Action::Trace(trace.into())),
            "{actions:?}"
        );
    }
}

#[test]
fn components_have_a_handler_for_what_follows_the_decision() {
    let handlers = "
        application.onConnectAccept = function(client, name) { trace('accepted ' + name); };
        application.onConnectReject = function(client, name) { trace('rejected ' + name); };
        application.onConnect = function(client, name) {
            trace('asked ' + name);
            if (name == 'amy') this.acceptConnection(client);
            if (name == 'bob') return false;
            if (name == 'eve') setTimeout(function() { application.acceptConnection(client); trace('late'); }, 5);
        }";
    let hear = |source: &str| {
        let mut isolate = start(source, Box::new(Idle));
        for (number, name) in ["amy", "bob", "eve"].into_iter().enumerate() {
            isolate.handle(Event::connect(number as u64 + 1, [name.into()]), 0);
        }
        for now in [5, 10] {
            isolate.handle(Event::Timer, now);
        }
        traces(&mut isolate).join(", ")
    };
    assert_eq!(hear(handlers), "asked amy, asked bob, asked eve, late");
    assert_eq!(
        hear(&format!("load('components.asc'); {handlers}")),
        "asked amy, accepted amy, asked bob, rejected bob, asked eve, late, accepted eve"
    );
}

#[test]
fn the_configuration_of_an_application_is_there_for_its_script() {
    let folder = tempfile::tempdir().unwrap();
    let read = |xml: Option<&str>| {
        if let Some(xml) = xml {
            std::fs::write(folder.path().join("Application.xml"), xml).unwrap();
        }
        let source = "function XML() {} trace(JSON.stringify(application.config));
            application.config.x = 1; trace(application.config.x);";
        let mut setup = crate::setup("a/b", Scripts::single(source));
        setup.folder = Some(folder.path().to_owned());
        let mut isolate = Isolate::start(setup, Box::new(Idle)).unwrap();
        traces(&mut isolate).join(" ")
    };
    assert_eq!(read(None), "{} 1");
    let file = "\u{feff}<?xml version='1.0'?>
        <Application>
          <!-- streams are elsewhere -->
          <JSEngine><ApplicationObject>
            <config><clearOnAppStop>true</clearOnAppStop><db><host>a&amp;b</host><port> 1 </port></db></config>
          </ApplicationObject></JSEngine>
        </Application>";
    assert_eq!(
        read(Some(file)),
        r#"{"clearOnAppStop":"true","db":{"host":"a&b","port":"1"}} 1"#
    );
    for broken in [
        "<Application><JSEngine>",
        "",
        "<Application><JSEngine/></Application>",
    ] {
        assert_eq!(read(Some(broken)), "{} 1", "{broken}");
    }
}
