// GroupSpecifier: makes the texts by which players join RTMFP groups.
(function (host, api) {
    "use strict";


    const hex = (bytes) => bytes.map((byte) => (byte & 0xff).toString(16).padStart(2, "0")).join("");
    const unhex = (text) => (text.match(/../g) || []).map((pair) => parseInt(pair, 16));
    const utf8 = (text) => Array.from(unescape(encodeURIComponent(String(text))), (one) => one.charCodeAt(0));

    const sha256 = (bytes) => unhex(host("sha256", String.fromCharCode(...bytes)));

    /** A number of variable length, as RTMFP has them. */
    function vlu(value) {
        const bytes = [value & 0x7f];
        for (let rest = value >> 7; rest > 0; rest >>= 7) {
            bytes.unshift(0x80 | (rest & 0x7f));
        }
        return bytes;
    }

    const option = (kind, value = []) => hex([...vlu(value.length + 1), kind, ...value]);

    function addressBytes(text) {
        const numbers = String(text).split(".").map(Number);
        if (numbers.length === 4 && numbers.every((number) => number >= 0 && number < 256)) {
            return numbers;
        }
        const halves = String(text).split("::");
        const [head, tail] = halves.map((half) => (half === "" ? [] : half.split(":")));
        const missing = 8 - head.length - (tail || []).length;
        const groups = tail ? [...head, ...Array(Math.max(missing, 0)).fill("0"), ...tail] : head;
        if (halves.length > 2 || groups.length !== 8 || !groups.every((group) => /^[0-9a-f]{1,4}$/i.test(group))) {
            throw new Error(text + " is no IP address");
        }
        return groups.flatMap((group) => unhex(group.padStart(4, "0")));
    }

    /** What `encode…` returns can be appended to any groupspec. */
    const encode = {
        peer(id) {
            if (!/^[0-9a-f]{64}$/i.test(id)) {
                throw new Error(id + " is no peer ID");
            }
            return option(0x0b, unhex(id));
        },
        address(address, port, source) {
            let [, ip, behind] = /^\[?(.*?)\]?(?::(\d+))?$/.exec(address);
            if (port !== undefined && port !== null) {
                [ip, behind] = [String(address).replace(/^\[|\]$/g, ""), port];
            }
            if (!(behind > 0 && behind < 65536)) {
                throw new Error(address + " needs a port");
            }
            const from = source ? addressBytes(String(source).replace(/^\[|\]$/g, "")) : [];
            return option(0x0a, [...addressBytes(ip), behind >> 8, behind & 0xff, ...from]);
        },
        publishing: (password) => option(0x15, utf8(password)),
        posting: (password) => option(0x17, utf8(password)),
    };

    const hidden = new WeakMap();
    const of = (specifier) => hidden.get(specifier);
    const isSet = (text) => text !== undefined && text !== null;
    const password = (given, salt) => (isSet(given) ? { given, salt: isSet(salt) ? utf8(salt) : [] } : undefined);

    class GroupSpecifier {
        constructor(name) {
            if (!isSet(name) || name === "") {
                throw new Error("a group needs a name");
            }
            hidden.set(this, { name: String(name), unique: undefined, hints: "" });
            this.minGroupspecVersion = 2;
            this.routingEnabled = false;
            this.multicastEnabled = false;
            this.objectReplicationEnabled = false;
            this.postingEnabled = false;
            this.serverChannelEnabled = false;
            this.peerToPeerDisabled = false;
            this.ipMulticastMemberUpdatesEnabled = false;
        }
        setPublishPassword(given, salt) {
            of(this).publishing = password(given, salt);
        }
        setPostingPassword(given, salt) {
            of(this).posting = password(given, salt);
        }
        makeUnique() {
            of(this).unique = unhex(host("random"));
        }
        addBootstrapPeer(id) {
            of(this).hints += encode.peer(id);
        }
        addIPMulticastAddress(address, port, source) {
            of(this).hints += encode.address(address, port, source);
        }
        authorizations() {
            const { publishing, posting } = of(this);
            return (publishing ? encode.publishing(publishing.given) : "") + (posting ? encode.posting(posting.given) : "");
        }
        groupspecWithoutAuthorizations() {
            const own = of(this);
            const hash = (needed) => needed && [...needed.salt, ...sha256([...needed.salt, ...utf8(needed.given)])];
            const flag = (isOn) => (isOn ? [] : undefined);
            // The text is the identity of the group, so the order matters.
            const options = [
                [0x7f, this.minGroupspecVersion > 1 ? vlu(this.minGroupspecVersion) : undefined],
                [0x00, flag(this.routingEnabled)],
                [0x01, flag(this.multicastEnabled)],
                [0x02, flag(this.objectReplicationEnabled)],
                [0x03, flag(this.postingEnabled)],
                [0x05, hash(own.publishing)],
                [0x07, hash(own.posting)],
                [0x0c, flag(this.serverChannelEnabled)],
                [0x0d, flag(this.peerToPeerDisabled)],
                [0x0e, utf8(own.name)],
                [0x0e, own.unique],
                [0x1b, flag(this.ipMulticastMemberUpdatesEnabled)],
            ];
            const identity = options.map(([kind, value]) => (value ? option(kind, value) : "")).join("");
            return "G:" + identity + "00" + own.hints;
        }
        groupspecWithAuthorizations() {
            return this.groupspecWithoutAuthorizations() + this.authorizations();
        }
        toString() {
            return this.groupspecWithAuthorizations();
        }
        static encodeBootstrapPeerIDSpec(id) {
            return encode.peer(id);
        }
        static encodeIPMulticastAddressSpec(address, port, source) {
            return encode.address(address, port, source);
        }
        static encodePublishAuthorization(given) {
            return encode.publishing(given);
        }
        static encodePostingAuthorization(given) {
            return encode.posting(given);
        }
    }
    api.multicastOption = encode.address;
    api.define("GroupSpecifier", GroupSpecifier);
})
