//! The language of Flash Media Server, and scripts that redefine what the API is built on.

use std::collections::BTreeMap;

use selvage_script::{Action, Event, Idle, Isolate, Scripts};

fn start(files: &[(&str, &str)]) -> Isolate {
    let files = files
        .iter()
        .map(|(path, text)| ((*path).to_owned(), text.as_bytes().to_vec()));
    let scripts = Scripts::of("a", BTreeMap::from_iter(files)).unwrap();
    Isolate::start(crate::setup("a/b", scripts), Box::new(Idle))
        .unwrap_or_else(|why| panic!("{why}"))
}

/// The response to a call of a new client.
fn call(isolate: &mut Isolate, method: &str) -> String {
    isolate.handle(Event::connect(1, []), 0);
    isolate.handle(Event::call(1, 1, method, []), 0);
    let actions: Vec<Action> = std::iter::from_fn(|| isolate.poll_action()).collect();
    let Some(Action::Result { value, .. }) = actions.last() else {
        return format!("{actions:?}");
    };
    value.as_str().unwrap().to_owned()
}

fn check(before: &str, body: &str) -> String {
    let source = format!("{before}\nClient.prototype.check = function () {{ {body} }};");
    call(&mut start(&[("main.asc", &source)]), "check")
}

#[test]
fn the_old_language_works_and_the_new_one_keeps_its_meaning() {
    for (body, expected) in [
        (
            "const A = 1, B = 2; A = 5; A += 1; B++; --B; return [A, B].join()",
            "1,2",
        ),
        (
            "if (1) { const A = 2; } const B; const C = 1; const C = 1; return '' + A + B",
            "2undefined",
        ),
        (
            "var f = []; for (var i = 0; i < 2; i++) { const n = i; f.push(function () { return n; }); } return '' + f[0]() + f[1]()",
            "01",
        ),
        (
            "const a = 1; function g(a) { a = 3; return a; } return '' + g(2) + a",
            "31",
        ),
        (
            "try { throw 2 } catch (e if e == 1) { return 'a' } catch (f if f == 2) { return 'b' } catch (g) { return 'c' }",
            "b",
        ),
        (
            "try { try { throw 2 } catch (e if e == 1) { return 'a' } finally { x = 'f' } } catch (e) { return x + e }",
            "f2",
        ),
        (
            "'a=b'.replace(/(.)=(.)/, ''); Stream.get('mp4:x'); /z/.test(''); return RegExp.$2 + RegExp.$3 + RegExp.lastMatch",
            "ba=b",
        ),
        (
            "return ({ a: 1, 'b c': ['x', { d: null }] }).toSource() + uneval('y')",
            r#"({a:1, "b c":["x", {d:null}]})"y""#,
        ),
        (
            "var o = { n: 1 }; o.watch('n', function (k, a, b) { return a + b; }); o.n = 2; var n = o.n; o.unwatch('n'); o.n = 7; return '' + n + o.n",
            "37",
        ),
    ] {
        assert_eq!(check("", body), expected, "{body}");
    }
}

#[test]
fn the_api_works_whatever_a_script_redefines() {
    let hostile = "function broken() { throw new Error('the script\\'s own'); }
        Map = Set = WeakMap = Proxy = Symbol = Reflect = JSON = escape = setTimeout = broken;
        for each (var name in ['get', 'set', 'value', 'writable', 'has']) Object.prototype[name] = broken;
        for each (var name in ['find', 'map', 'filter', 'indexOf', 'includes', 'some']) Array.prototype[name] = broken;
        String.prototype.replace = String.prototype.trim = String.prototype.split = broken;
        Object.keys = Object.assign = Array.from = broken;";
    let body = "var board = SharedObject.get('a'), bytes = new ByteArray(), spec = new GroupSpecifier('g');
        board.setProperty('n', 2); bytes.writeUTF('é'); bytes[0] = 0; spec.toString(); new File('a').exists;
        return '' + board.getProperty('n') + Stream.get('mp4:a').name + bytes.length + new XML('<a b=\"c\"/>').firstChild.attributes.b;";
    assert_eq!(check(hostile, body), "2a4c");
}

#[test]
fn only_listed_methods_can_be_called() {
    let settings = "<Application><Security><RPC enable='true'><Client><Method><Allow>a, b</Allow></Method></Client></RPC></Security>
        <JSEngine><ApplicationObject><config><word>yes</word></config></ApplicationObject></JSEngine></Application>";
    let source =
        "Client.prototype.b = Client.prototype.c = function () { return application.config.word; }";
    let files = [("main.asc", source), ("application.XML", settings)];
    assert_eq!(call(&mut start(&files), "b"), "yes");
    assert!(call(&mut start(&files), "c").contains("Method not found (c)"));
}

#[test]
fn secure_asc_comes_first_and_hides_its_objects() {
    let secure =
        "getGlobal().ids = protectObject({ last: 6, next: function () { return ++this.last; } });
        setAttributes(getGlobal(), 'ids', false, true, true);";
    let main = "ids.next = null; ids = null; Client.prototype.a = function () { return '' + ids.next() + ids.last; }";
    let mut isolate = start(&[("secure.asc", secure), ("main.asc", main)]);
    assert_eq!(call(&mut isolate, "a"), "7undefined");
}
