// `application.config`: what an `Application.xml` in the folder of the application says for its script, in
// <Application> <JSEngine> or <ScriptEngine> <ApplicationObject> <config>.
(function (host, api) {
    "use strict";

    api.part("file");
    api.part("http");

    const inside = (node, ...names) => {
        const isNamed = (child) => names.some((name) => name.toLowerCase() === String(child.nodeName).toLowerCase());
        return (node && node.childNodes.find(isNamed)) || null;
    };

    function read(node) {
        const elements = node.childNodes.filter((child) => child.nodeType === 1);
        if (elements.length === 0) {
            return node.childNodes.map((text) => text.nodeValue).join("").trim();
        }
        return Object.fromEntries(elements.map((element) => [element.nodeName, read(element)]));
    }

    /** A deployment may lack the file that the folder has. */
    function readFile() {
        const file = new api.File("Application.xml");
        const text = file.open("text", "read") ? file.read(file.length) : "";
        file.close();
        return text;
    }

    api.configuration = function () {
        const text = host("settings") ?? readFile();
        const engine = inside(inside(new api.XML(text), "Application"), "JSEngine", "ScriptEngine");
        const config = inside(inside(engine, "ApplicationObject"), "config");
        const found = config === null ? {} : read(config);
        return typeof found === "string" ? {} : found;
    };
})
