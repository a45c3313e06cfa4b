//! The API for scripts, which is written in JavaScript.

use std::sync::LazyLock;

use rquickjs::{Ctx, Exception, Function, Object, Result, Value};

use crate::evaluation;
use crate::failure::OURS;

/// What every instance needs, in this order.
const FIRST: [&str; 2] = ["core", "application"];

/// All parts. Those that are not [first](FIRST) are evaluated when a script uses them; `js/application.js` lists their globals.
const PARTS: [(&str, &str); 18] = [
    ("core", include_str!("../js/core.js")),
    ("application", include_str!("../js/application.js")),
    ("bandwidth", include_str!("../js/bandwidth.js")),
    ("bytes", include_str!("../js/bytes.js")),
    ("config", include_str!("../js/config.js")),
    ("durable", include_str!("../js/durable.js")),
    ("object", include_str!("../js/object.js")),
    ("stream", include_str!("../js/stream.js")),
    ("file", include_str!("../js/file.js")),
    ("group", include_str!("../js/group.js")),
    ("http", include_str!("../js/http.js")),
    ("legacy", include_str!("../js/legacy.js")),
    ("proxy", include_str!("../js/proxy.js")),
    ("netgroup", include_str!("../js/netgroup.js")),
    ("recordset", include_str!("../js/recordset.js")),
    ("remoting", include_str!("../js/remoting.js")),
    ("socket", include_str!("../js/socket.js")),
    ("webservice", include_str!("../js/webservice.js")),
];

/// Globals that the parts get as the engine has them, whatever a script defines under these names.
const GLOBALS: &str = "Array Boolean DataView Date Error JSON Map Math Number Object Proxy RangeError Reflect RegExp Set \
    String Symbol Uint8Array WeakMap WeakSet decodeURIComponent encodeURIComponent escape globalThis parseInt unescape";

/// The same for methods of `Object`, `Array`, `String` and `RegExp`. A part's `a.find(` is evaluated as `a.__find(`.
const METHODS: &str = "assign concat defineProperty every exec filter find flatMap forEach from fromEntries \
    getOwnPropertyDescriptor getOwnPropertyNames hasOwn includes indexOf isArray join keys map match matchAll padStart reduce \
    repeat replace slice some splice split startsWith test trim values";

/// The parts, bound to what `js/intrinsics.js` keeps.
static BOUND: LazyLock<Vec<(&str, String)>> = LazyLock::new(|| {
    let globals = GLOBALS.replace(' ', ", ");
    let bind = |text: &str| {
        // Every instance keeps the text of each function. No string of a part spans lines.
        let code = text.lines().map(str::trim_start);
        let code: Vec<_> = code
            .map(|line| if line.starts_with("//") { "" } else { line })
            .collect();
        let text = METHODS.split(' ').fold(code.join("\n"), |text, name| {
            let kept = text.replace(&format!(".{name}("), &format!(".__{name}("));
            // A spread is no member.
            kept.replace(&format!("...__{name}("), &format!("...{name}("))
        });
        format!("((host, api) => {{ const {{ {globals} }} = api.globals; ({text})(host, api); }})")
    };
    PARTS.map(|(name, text)| (name, bind(text))).into()
});

/// Evaluates what every instance needs. Returns the object that the parts share.
pub(crate) fn begin<'js>(ctx: &Ctx<'js>, host: &Function<'js>) -> Result<Object<'js>> {
    let shared = Object::new(ctx.clone())?;
    let names = |list: &'static str| list.split(' ').collect::<Vec<_>>();
    let (file, text) = (
        format!("{OURS}intrinsics"),
        include_str!("../js/intrinsics.js"),
    );
    let keep: Function<'_> = evaluation::evaluate(ctx, &file, text)?.get()?;
    keep.call::<_, ()>((host.clone(), shared.clone(), names(GLOBALS), names(METHODS)))?;
    for part in FIRST {
        let part: Function<'_> = evaluate(ctx, part)?.get()?;
        part.call::<_, ()>((host.clone(), shared.clone()))?;
    }
    Ok(shared)
}

/// The function that a part is.
pub(crate) fn evaluate<'js>(ctx: &Ctx<'js>, part: &str) -> Result<Value<'js>> {
    let Some((name, text)) = BOUND.iter().find(|(name, _)| *name == part) else {
        return Err(Exception::throw_message(ctx, part));
    };
    evaluation::evaluate(ctx, &format!("{OURS}{name}"), text.as_str())
}
