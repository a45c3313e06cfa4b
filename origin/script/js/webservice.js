// WebService: services that speak SOAP 1.1, as a WSDL file describes them. Messages may be documents or procedure calls.
(function (host, api) {
    "use strict";

    api.part("http");

    const SOAP = "http://schemas.xmlsoap.org/wsdl/soap/";
    const { setTimeout } = api;

    const local = (name) => String(name).replace(/^.*:/, "");
    const attribute = (node, name) => node.attributes[Object.keys(node.attributes).find((key) => local(key) === name)];
    const elements = (node, name) => {
        const isWanted = (child) => child.nodeType === 1 && (name === undefined || local(child.nodeName) === name);
        return node ? node.childNodes.filter(isWanted) : [];
    };
    const element = (node, name) => elements(node, name)[0];
    const named = (nodes, name) => nodes.find((node) => node.attributes.name === local(name));
    const parse = (text) => {
        const xml = new api.XML();
        xml.ignoreWhite = true;
        xml.parseXML(text);
        return xml;
    };

    /** What a service offers, and how its messages look. */
    class Description {
        constructor(text) {
            this.xml = parse(text);
            this.root = element(this.xml, "definitions");
            this.schemas = elements(element(this.root, "types"), "schema");
            const ports = elements(this.root, "service").flatMap((service) => elements(service, "port"));
            this.port = ports.find((port) => this.ofSoap(port, "address"));
            if (this.port === undefined) {
                throw new Error("it describes no service for SOAP 1.1");
            }
            this.address = this.ofSoap(this.port, "address").attributes.location;
            this.binding = named(elements(this.root, "binding"), this.port.attributes.binding);
            this.style = this.ofSoap(this.binding, "binding").attributes.style;
        }
        /** There are elements of the same name for SOAP 1.2 and HTTP. */
        ofSoap(node, name) {
            const isSoap = (child) => {
                const prefix = child.nodeName.includes(":") ? ":" + child.nodeName.replace(/:.*$/, "") : "";
                const declares = (owner) => owner !== null && owner.attributes["xmlns" + prefix];
                let owner = child;
                while (owner !== null && !declares(owner)) {
                    owner = owner.parentNode;
                }
                return declares(owner) === SOAP;
            };
            return elements(node, name).find(isSoap);
        }
        /** The type of an `element` of a schema: its node, or the name of a simple one. */
        typeOf(node) {
            const of = (kind, name) => this.schemas.map((schema) => named(elements(schema, kind), name)).find(Boolean);
            const { ref, type } = node.attributes;
            if (ref !== undefined) {
                return this.typeOf(of("element", ref));
            }
            return element(node, "complexType") || (type && (of("complexType", type) || local(type)));
        }
        named(type) {
            return this.typeOf({ attributes: { type }, childNodes: [] });
        }
        /** The parts of a type; undefined if it is simple. */
        members(type) {
            if (typeof type !== "object") {
                return undefined;
            }
            const content = element(type, "complexContent");
            const derived = element(content, "extension");
            const base = derived ? this.members(this.named(derived.attributes.base)) || [] : [];
            const groups = elements(derived || type).filter((group) => /^(sequence|all|choice)$/.test(local(group.nodeName)));
            const own = groups.flatMap((group) => elements(group, "element")).map((node) => ({
                name: node.attributes.name || local(node.attributes.ref),
                type: this.typeOf(node),
                isMany: !["0", "1", undefined].includes(node.attributes.maxOccurs),
            }));
            return [...base, ...own];
        }
        operation(name) {
            const bound = named(elements(this.binding, "operation"), name);
            const offered = named(elements(this.root, "portType"), this.binding.attributes.type);
            const operation = named(elements(offered, "operation"), name);
            if (bound === undefined || operation === undefined) {
                return undefined;
            }
            const message = named(elements(this.root, "message"), element(operation, "input").attributes.message);
            const { soapAction, style } = this.ofSoap(bound, "operation").attributes;
            const body = this.ofSoap(element(bound, "input"), "body");
            return {
                action: soapAction || "",
                isCall: (style || this.style) === "rpc",
                space: (body && body.attributes.namespace) || this.root.attributes.targetNamespace,
                parts: elements(message, "part"),
            };
        }
        request(name, { isCall, space, parts }, args) {
            const given = (members) => members.map((member, place) => this.write(member, args[place], isCall)).join("");
            if (isCall) {
                const members = parts.map((part) => ({ name: part.attributes.name, type: this.typeOf(part) }));
                return "<m:" + name + ' xmlns:m="' + api.escape(space) + '">' + given(members) + "</m:" + name + ">";
            }
            const top = parts.length > 0 ? local(parts[0].attributes.element) : name;
            const schema = this.schemas.find((one) => named(elements(one, "element"), top));
            const owner = schema ? schema.attributes.targetNamespace : space;
            const members = schema ? this.members(this.typeOf(named(elements(schema, "element"), top))) || [] : [];
            return "<" + top + ' xmlns="' + api.escape(owner) + '">' + given(members) + "</" + top + ">";
        }
        write({ name, type, isMany }, value, isTyped) {
            if (value === undefined || value === null) {
                return "";
            }
            if (isMany && Array.isArray(value)) {
                return value.map((one) => this.write({ name, type }, one, isTyped)).join("");
            }
            const members = this.members(type) || (value instanceof Date ? undefined : loose(value));
            const mark = isTyped && members === undefined && type ? ' xsi:type="xsd:' + api.escape(type) + '"' : "";
            let inner;
            if (members === undefined) {
                inner = api.escape(value instanceof Date ? value.toISOString() : value);
            } else if (Array.isArray(value)) {
                inner = value.map((one) => this.write({ ...members[0], isMany: false }, one, isTyped)).join("");
            } else {
                inner = members.map((member) => this.write(member, value[member.name], isTyped)).join("");
            }
            return "<" + name + mark + ">" + inner + "</" + name + ">";
        }
        read(node, declared, body) {
            const { href } = node.attributes;
            const target = href && elements(body).find((other) => "#" + other.attributes.id === href);
            if (target) {
                return this.read(target, declared, body);
            }
            if (/^(true|1)$/.test(attribute(node, "nil"))) {
                return null;
            }
            const stated = attribute(node, "type");
            const type = declared || (stated && this.named(stated));
            const children = elements(node);
            const members = this.members(type);
            if (attribute(node, "arrayType") !== undefined || (members && members.length === 1 && members[0].isMany)) {
                return children.map((child) => this.read(child, members && members[0] && members[0].type, body));
            }
            if (members === undefined && children.length === 0) {
                return convert(node.childNodes.map((text) => text.nodeValue).join(""), type);
            }
            const found = {};
            for (const child of children) {
                const name = local(child.nodeName);
                const member = (members || []).find((one) => one.name === name) || {};
                const value = this.read(child, member.type, body);
                const isMany = member.isMany || (Object.hasOwn(found, name) && members === undefined);
                found[name] = isMany ? [].concat(Object.hasOwn(found, name) ? found[name] : [], [value]) : value;
            }
            return found;
        }
        /** The result of a call, or its fault. */
        answer(text) {
            const body = element(element(parse(text), "Envelope"), "Body");
            const response = element(body);
            if (response === undefined) {
                return { fault: fault("Server", "The response is no SOAP message.") };
            }
            if (local(response.nodeName) === "Fault") {
                const [code, why, actor, detail] = ["faultcode", "faultstring", "faultactor", "detail"].map((name) => {
                    const part = element(response, name);
                    return part && (elements(part).length > 0 ? part : convert(part.childNodes.map(String).join("")));
                });
                return { fault: fault(code, why, actor, detail) };
            }
            const top = this.schemas.map((schema) => named(elements(schema, "element"), response.nodeName)).find(Boolean);
            const members = (top && this.members(this.typeOf(top))) || [];
            const results = elements(response).map((result) => {
                const member = members.find((one) => one.name === local(result.nodeName));
                return this.read(result, member && member.type, body);
            });
            return { result: results.length > 1 ? this.read(response, undefined, body) : results[0] };
        }
    }

    /** The parts of a value that no schema describes. */
    function loose(value) {
        const names = typeof value === "object" ? Object.keys(value) : [];
        return Array.isArray(value) ? [{ name: "item" }] : names.length > 0 ? names.map((name) => ({ name })) : undefined;
    }

    function convert(text, type) {
        if (/^(int|integer|long|short|byte|decimal|float|double|unsigned\w+|(non)?(positive|negative)\w+)$/i.test(type)) {
            return Number(text);
        }
        if (type === "boolean") {
            return /^(true|1)$/.test(text.trim());
        }
        return type === "dateTime" || type === "date" ? new Date(text) : text;
    }

    const fault = (faultcode, faultstring, faultactor, detail) => ({ faultcode, faultstring, faultactor, detail });

    /** Tells the script what happens at a service, up to the level that it has chosen. */
    class Log {
        constructor(level, name) {
            this.level = level === undefined ? Log.BRIEF : Number(level);
            this.name = name;
        }
    }
    api.hide(Log, { NONE: -1, BRIEF: 0, VERBOSE: 1, DEBUG: 2 });
    api.define("Log", Log);

    function note(log, level, text) {
        if (log && level <= log.level) {
            api.tell(log, "onLog", (log.name === undefined ? "" : log.name + ": ") + text);
        }
    }

    function call(log, description, name, args, pending) {
        const operation = description.operation(name);
        if (operation === undefined) {
            api.tell(pending, "onFault", fault("Client", "The service has no operation " + name + "."));
            return;
        }
        pending.request =
            '<?xml version="1.0" encoding="utf-8"?><soap:Envelope xmlns:soap="http://schemas.xmlsoap.org/soap/envelope/"' +
            ' xmlns:xsd="http://www.w3.org/2001/XMLSchema" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"><soap:Body>' +
            description.request(name, operation, args) +
            "</soap:Body></soap:Envelope>";
        const headers = [["Content-Type", "text/xml; charset=utf-8"], ["SOAPAction", '"' + operation.action + '"']];
        note(log, Log.VERBOSE, "calls " + name);
        note(log, Log.DEBUG, pending.request);
        api.request("POST", description.address, headers, pending.request, (body, status) => {
            pending.response = body;
            note(log, Log.DEBUG, String(body));
            const none = { fault: fault("Server", "There is no response (status " + status + ").") };
            const answer = body ? description.answer(body) : none;
            if (answer.fault) {
                note(log, Log.BRIEF, name + " has failed: " + answer.fault.faultstring);
                api.tell(pending, "onFault", answer.fault);
            } else {
                note(log, Log.VERBOSE, name + " has a result");
                api.tell(pending, "onResult", answer.result, body);
            }
        });
    }

    class WebService {
        constructor(address, log) {
            const waiting = [];
            let begin = (...one) => waiting.push(one);
            const own = {};
            // What the script has set, and else an operation.
            const service = new Proxy(own, {
                get: (_own, name) => {
                    if (name in own || typeof name === "symbol") {
                        return own[name];
                    }
                    return (...args) => {
                        const pending = {};
                        begin(name, args, pending);
                        return pending;
                    };
                },
            });
            const start = (next) => {
                begin = next;
                waiting.splice(0).forEach((one) => next(...one));
            };
            api.request("GET", address, [], undefined, (body, status) => {
                try {
                    if (!body || status >= 400) {
                        throw new Error("there is no description (status " + status + ")");
                    }
                    const description = new Description(body);
                    note(log, Log.BRIEF, "the service is known: " + address);
                    api.tell(own, "onLoad", description.xml);
                    // The caller sets its handlers first.
                    start((...one) => setTimeout(call, 0, log, description, ...one));
                } catch (error) {
                    const failed = fault("Client", String(address) + ": " + error.message);
                    note(log, Log.BRIEF, failed.faultstring);
                    api.tell(own, "onFault", failed);
                    start((_name, _args, pending) => setTimeout(api.tell, 0, pending, "onFault", failed));
                }
            });
            return service;
        }
    }
    api.define("WebService", WebService);
})
