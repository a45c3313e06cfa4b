//! Byte arrays, and what is made of them.

use amf::Value;
use selvage_script::{Action, Event, Idle, Isolate, Scripts};

fn start(source: &str) -> Isolate {
    let setup = crate::setup("a/b", Scripts::single(source));
    Isolate::start(setup, Box::new(Idle)).unwrap_or_else(|why| panic!("{why}"))
}

fn traces(isolate: &mut Isolate) -> Vec<String> {
    let actions = std::iter::from_fn(|| isolate.poll_action());
    let traces = actions.filter_map(|action| {
        if let Action::Trace(text) = action {
            Some(text)
        } else {
            None
        }
    });
    traces.collect()
}

#[test]
fn a_script_writes_and_reads_bytes() {
    let mut isolate = start(
        "var bytes = new ByteArray();
         bytes.writeByte(-2); bytes.writeShort(0x1234); bytes.writeInt(-5); bytes.writeUnsignedInt(4294967295);
         bytes.writeDouble(0.5); bytes.writeFloat(1.5); bytes.writeBoolean(true); bytes.writeUTF('Grüße');
         bytes.writeObject({ a: [1, 'b'] });
         trace(bytes.length, bytes.position, bytes[0], bytes[1], bytes[1000]);
         bytes.position = 0;
         trace(bytes.readByte(), bytes.readUnsignedShort().toString(16), bytes.readInt(), bytes.readUnsignedInt(),
               bytes.readDouble(), bytes.readFloat(), bytes.readBoolean(), bytes.readUTF(), bytes.readObject().a[1],
               bytes.bytesAvailable);
         try { bytes.readByte(); } catch (error) { trace(error.message); }
         var little = new ByteArray();
         little.endian = 'littleEndian';
         little.writeShort(1);
         little[3] = 257;
         trace(little[0], little.length, little[3]);
         little.position = 1;
         little.writeBytes(bytes, 1, 2);
         trace(little[1].toString(16), little[2].toString(16));
         var part = new ByteArray();
         little.position = 0;
         little.readBytes(part, 1, 2);
         trace(part.length, part[1]);
         part.length = 1;
         part.length = 2;
         trace(part[1], part instanceof ByteArray);",
    );
    assert_eq!(
        traces(&mut isolate),
        [
            "54 54 254 18 undefined",
            "-2 1234 -5 4294967295 0.5 1.5 true Grüße b 0",
            "End of file was encountered.",
            "1 4 1",
            "12 34",
            "3 1",
            "0 true",
        ]
    );
}

#[test]
fn digests_are_those_of_the_standard() {
    let mut isolate = start(
        "var bytes = new ByteArray();
         bytes.writeUTFBytes('abc');
         trace(SHA256.computeDigest(bytes));
         try { SHA256.computeDigest('abc'); } catch (error) { trace(error.message); }",
    );
    assert_eq!(
        traces(&mut isolate),
        [
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
            "SHA256.computeDigest needs a ByteArray",
        ]
    );
}

#[test]
fn bytes_come_from_clients_and_go_back() {
    let mut isolate =
        start("Client.prototype.turn = function (bytes) { bytes[1] = 255; return bytes; }");
    isolate.handle(Event::connect(1, []), 0);
    let sent = Value::ByteArray(vec![200, 0, 7].into());
    isolate.handle(Event::call(1, 5, "turn", [sent]), 0);
    let result = std::iter::from_fn(|| isolate.poll_action()).find_map(|action| {
        if let Action::Result { value, .. } = action {
            Some(value)
        } else {
            None
        }
    });
    assert_eq!(result, Some(Value::ByteArray(vec![200, 255, 7].into())));
}

#[test]
fn bytes_can_be_used_as_an_array() {
    let mut isolate = start(
        "var bytes = new ByteArray();
         bytes.push(5, 300, 7);
         trace(bytes.join(), bytes.slice(1).join(), bytes.concat([8]).join(), bytes.indexOf(7));
         var seen = '';
         for (var i in bytes) seen += i + '=' + bytes[i] + ' ';
         for each (var one in bytes) seen += one + ' ';
         for (var byte of bytes.reverse()) seen += byte + ' ';
         trace(seen, bytes.pop(), bytes.length);",
    );
    assert_eq!(
        traces(&mut isolate),
        ["5,44,7 44,7 5,44,7,8 2", "0=5 1=44 2=7 5 44 7 7 44 5  5 2"]
    );
}
