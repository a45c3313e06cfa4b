// ByteArray, and SHA256 of it.
(function (host, api) {
    "use strict";

    const hidden = new WeakMap();
    const of = (array) => hidden.get(array);

    /** Bytes as a string with one character for each, as the host takes them. */
    function pack(bytes) {
        const parts = [];
        for (let at = 0; at < bytes.length; at += 8192) {
            parts.push(String.fromCharCode.apply(null, bytes.subarray(at, at + 8192)));
        }
        return parts.join("");
    }
    const unpack = (text) => Uint8Array.from(text, (one) => one.charCodeAt(0));

    const isUtf8 = (charset) => /^utf-?8$/i.test(charset);
    const encode = (text, charset) => unpack(isUtf8(charset) ? unescape(encodeURIComponent(text)) : text);
    function decode(bytes, charset) {
        const text = pack(bytes);
        if (!isUtf8(charset)) {
            return text;
        }
        try {
            return decodeURIComponent(escape(text));
        } catch (_) {
            return text;
        }
    }

    /** Makes a place for `size` bytes at the position, and moves behind them. Returns where they begin. */
    function claim(own, size) {
        const at = own.position;
        resize(own, Math.max(own.length, at + size));
        own.position = at + size;
        return at;
    }
    function resize(own, length) {
        if (length > own.bytes.length) {
            const bytes = new Uint8Array(Math.max(length, own.bytes.length * 2, 64));
            bytes.set(own.bytes.subarray(0, own.length));
            own.bytes = bytes;
            own.view = new DataView(bytes.buffer);
        } else if (length < own.length) {
            own.bytes.fill(0, length, own.length);
        }
        own.length = length;
    }

    function put(own, bytes) {
        const at = claim(own, bytes.length);
        own.bytes.set(bytes, at);
    }

    /** Moves behind `size` bytes at the position. Returns where they begin. */
    function take(own, size) {
        if (own.position + size > own.length) {
            throw new Error("End of file was encountered.");
        }
        own.position += size;
        return own.position - size;
    }
    function part(own, size) {
        const at = take(own, size);
        return own.bytes.subarray(at, at + size);
    }

    const count = (value) => Math.max(Math.trunc(Number(value)) || 0, 0);
    const place = (key) => (typeof key === "string" && /^\d+$/.test(key) ? Number(key) : undefined);

    // `bytes[5]`.
    const ACCESS = {
        get(target, key, receiver) {
            const [at, own] = [place(key), of(target)];
            if (at === undefined) {
                return Reflect.get(target, key, receiver);
            }
            return at < own.length ? own.bytes[at] : undefined;
        },
        set(target, key, value, receiver) {
            const [at, own] = [place(key), of(target)];
            if (at === undefined) {
                return Reflect.set(target, key, value, receiver);
            }
            resize(own, Math.max(own.length, at + 1));
            own.bytes[at] = value;
            return true;
        },
        has(target, key) {
            const at = place(key);
            return at === undefined ? Reflect.has(target, key) : at < of(target).length;
        },
        ownKeys(target) {
            return Array.from({ length: of(target).length }, (_, at) => String(at)).concat(Reflect.ownKeys(target));
        },
        getOwnPropertyDescriptor(target, key) {
            const [at, own] = [place(key), of(target)];
            if (at === undefined || at >= own.length) {
                return Reflect.getOwnPropertyDescriptor(target, key);
            }
            return { value: own.bytes[at], writable: true, enumerable: true, configurable: true };
        },
    };

    class ByteArray {
        constructor() {
            const bytes = new Uint8Array(0);
            const view = new DataView(bytes.buffer);
            const own = { bytes, view, length: 0, position: 0, isLittle: false, encoding: 3 };
            const array = new Proxy(this, ACCESS);
            hidden.set(this, own);
            hidden.set(array, own);
            return array;
        }
        get length() {
            return of(this).length;
        }
        set length(length) {
            const own = of(this);
            resize(own, count(length));
            own.position = Math.min(own.position, own.length);
        }
        get position() {
            return of(this).position;
        }
        set position(position) {
            of(this).position = count(position);
        }
        get bytesAvailable() {
            const own = of(this);
            return Math.max(own.length - own.position, 0);
        }
        get endian() {
            return of(this).isLittle ? "littleEndian" : "bigEndian";
        }
        set endian(endian) {
            of(this).isLittle = endian === "littleEndian";
        }
        get objectEncoding() {
            return of(this).encoding;
        }
        set objectEncoding(encoding) {
            of(this).encoding = Number(encoding) === 0 ? 0 : 3;
        }
        clear() {
            this.length = 0;
        }
        readBytes(into, offset, length) {
            const [own, other, at] = [of(this), of(into), count(offset)];
            const bytes = part(own, count(length) || this.bytesAvailable).slice();
            resize(other, Math.max(other.length, at + bytes.length));
            other.bytes.set(bytes, at);
        }
        writeBytes(from, offset, length) {
            const [own, other, at] = [of(this), of(from), count(offset)];
            const end = count(length) ? Math.min(at + count(length), other.length) : other.length;
            const bytes = other.bytes.slice(at, Math.max(at, end));
            put(own, bytes);
        }
        readBoolean() {
            return this.readByte() !== 0;
        }
        writeBoolean(value) {
            this.writeByte(value ? 1 : 0);
        }
        readMultiByte(length, charset) {
            return decode(part(of(this), count(length)), charset);
        }
        writeMultiByte(text, charset) {
            const [own, bytes] = [of(this), encode(String(text), charset)];
            put(own, bytes);
        }
        readUTFBytes(length) {
            return this.readMultiByte(length, "utf-8");
        }
        writeUTFBytes(text) {
            this.writeMultiByte(text, "utf-8");
        }
        readUTF() {
            return this.readUTFBytes(this.readUnsignedShort());
        }
        writeUTF(text) {
            const { length } = encode(String(text), "utf-8");
            if (length > 0xffff) {
                throw new RangeError("the text is too long for writeUTF");
            }
            this.writeShort(length);
            this.writeUTFBytes(text);
        }
        readObject() {
            const own = of(this);
            const rest = own.bytes.subarray(own.position, own.length);
            const [value, length] = host("amfRead", pack(rest), own.encoding);
            take(own, length);
            return value;
        }
        writeObject(value) {
            const own = of(this);
            const bytes = unpack(host("amfWrite", value, own.encoding));
            put(own, bytes);
        }
        toString() {
            const own = of(this);
            return decode(own.bytes.subarray(0, own.length), "utf-8");
        }
        compress() {
            throw new Error("ByteArray.compress is not supported");
        }
        uncompress() {
            throw new Error("ByteArray.uncompress is not supported");
        }
    }

    // Numbers: their names here, those of `DataView`, and their bytes.
    for (const [name, type, size] of [
        ["Byte", "Int8", 1],
        ["UnsignedByte", "Uint8", 1],
        ["Short", "Int16", 2],
        ["UnsignedShort", "Uint16", 2],
        ["Int", "Int32", 4],
        ["UnsignedInt", "Uint32", 4],
        ["Float", "Float32", 4],
        ["Double", "Float64", 8],
    ]) {
        const read = function () {
            const own = of(this);
            return own.view["get" + type](take(own, size), own.isLittle);
        };
        const write = function (value) {
            const own = of(this);
            const at = claim(own, size);
            own.view["set" + type](at, Number(value), own.isLittle);
        };
        api.hide(ByteArray.prototype, { ["read" + name]: read });
        if (name !== "UnsignedByte" && name !== "UnsignedShort") {
            api.hide(ByteArray.prototype, { ["write" + name]: write });
        }
    }
    // Scripts may take the bytes of a client for an Array.
    const members = Object.getOwnPropertyDescriptors(Array.prototype);
    for (const name of Reflect.ownKeys(members)) {
        if (!(name in ByteArray.prototype)) {
            Object.defineProperty(ByteArray.prototype, name, members[name]);
        }
    }
    Object.defineProperty(ByteArray.prototype, Symbol.isConcatSpreadable, { value: true });
    api.define("ByteArray", ByteArray);
    api.ByteArray = ByteArray;

    /** What is in a `ByteArray`, for the host. */
    api.packed = function (array) {
        const own = of(array);
        return pack(own.bytes.subarray(0, own.length));
    };
    api.unpacked = function (text) {
        const array = new ByteArray();
        const own = of(array);
        put(own, unpack(text));
        own.position = 0;
        return array;
    };

    class SHA256 {
        static computeDigest(bytes) {
            if (!(bytes instanceof ByteArray)) {
                throw new Error("SHA256.computeDigest needs a ByteArray");
            }
            return host("sha256", api.packed(bytes));
        }
    }
    api.define("SHA256", SHA256);
})
