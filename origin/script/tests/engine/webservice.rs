//! Scripts call services that speak SOAP.

use crate::open::Open;
use selvage_script::{Action, Event, Isolate, Scripts};

/// A shop: `price` takes a document, `order` is a procedure.
const SHOP: &str = r#"<?xml version="1.0"?>
<definitions xmlns="http://schemas.xmlsoap.org/wsdl/" xmlns:soap="http://schemas.xmlsoap.org/wsdl/soap/"
    xmlns:soap12="http://schemas.xmlsoap.org/wsdl/soap12/" xmlns:xsd="http://www.w3.org/2001/XMLSchema"
    xmlns:shop="urn:shop" targetNamespace="urn:shop">
  <types><xsd:schema targetNamespace="urn:goods">
    <xsd:element name="price"><xsd:complexType><xsd:sequence>
      <xsd:element name="name" type="xsd:string"/><xsd:element name="size" type="xsd:int" maxOccurs="unbounded"/>
    </xsd:sequence></xsd:complexType></xsd:element>
    <xsd:element name="priceResponse"><xsd:complexType><xsd:sequence>
      <xsd:element name="offer" type="shop:Offer"/>
    </xsd:sequence></xsd:complexType></xsd:element>
    <xsd:complexType name="Offer"><xsd:sequence>
      <xsd:element name="euros" type="xsd:decimal"/><xsd:element name="isNew" type="xsd:boolean"/>
      <xsd:element name="colour" type="xsd:string" maxOccurs="unbounded"/>
    </xsd:sequence></xsd:complexType>
  </xsd:schema></types>
  <message name="priceIn"><part name="parameters" element="shop:price"/></message>
  <message name="orderIn"><part name="name" type="xsd:string"/><part name="count" type="xsd:int"/></message>
  <portType name="Shop">
    <operation name="price"><input message="shop:priceIn"/></operation>
    <operation name="order"><input message="shop:orderIn"/></operation>
  </portType>
  <binding name="Newer" type="shop:Shop"><soap12:binding/></binding>
  <binding name="Shop" type="shop:Shop">
    <soap:binding style="document"/>
    <operation name="price"><soap:operation soapAction="urn:price"/><input><soap:body use="literal"/></input></operation>
    <operation name="order">
      <soap:operation soapAction="urn:order" style="rpc"/><input><soap:body use="encoded" namespace="urn:orders"/></input>
    </operation>
  </binding>
  <service name="Shop">
    <port name="Newer" binding="shop:Newer"><soap12:address location="http://shop/12"/></port>
    <port name="Shop" binding="shop:Shop"><soap:address location="http://shop/11"/></port>
  </service>
</definitions>"#;

/// Calls an operation as soon as there is a service, and sets the handlers afterwards.
const CALLS: &str = "
    load('webservices/WebServices.asc');
    var shop = new WebService('http://shop/?wsdl');
    shop.onLoad = function() { trace('loaded'); };
    shop.onFault = function(fault) { trace(fault.faultstring); };
    function show(pending) {
        pending.onResult = function(result) { trace(JSON.stringify(result)); };
        pending.onFault = function(fault) { trace(fault.faultcode + ': ' + fault.faultstring); };
    }
";

struct Request {
    id: u32,
    address: String,
    headers: Vec<(String, String)>,
    body: String,
}

struct Shop {
    isolate: Isolate,
    now: u64,
}

impl Shop {
    fn start(calls: &str) -> Self {
        let setup = crate::setup("a/b", Scripts::single(&format!("{CALLS}{calls}")));
        let isolate = Isolate::start(setup, Box::new(Open)).unwrap_or_else(|why| panic!("{why}"));
        Self { isolate, now: 0 }
    }

    /// What the script has sent and said since.
    fn look(&mut self) -> (Vec<Request>, Vec<String>) {
        self.now += 10;
        self.isolate.handle(Event::Timer, self.now);
        let (mut requests, mut texts) = (Vec::new(), Vec::new());
        while let Some(action) = self.isolate.poll_action() {
            if let Action::Http {
                request,
                address,
                headers,
                body,
                ..
            } = action
            {
                requests.push(Request {
                    id: request,
                    address,
                    headers,
                    body: body.unwrap_or_default(),
                });
            } else if let Action::Trace(text) | Action::Warn(text) = action {
                texts.push(text);
            }
        }
        (requests, texts)
    }

    fn answer(&mut self, request: &Request, status: u16, body: Option<&str>) {
        let response = Event::Http {
            request: request.id,
            status,
            body: body.map(str::to_owned),
        };
        self.isolate.handle(response, self.now);
    }

    /// Gives the script the description; returns the requests that it then makes.
    fn describe(&mut self) -> Vec<Request> {
        let (requests, texts) = self.look();
        assert_eq!(requests.len(), 1, "{texts:?}");
        assert_eq!(requests[0].address, "http://shop/?wsdl");
        self.answer(&requests[0], 200, Some(SHOP));
        let (requests, texts) = self.look();
        assert_eq!(texts, ["loaded"]);
        requests
    }

    /// What the script says to a response.
    fn hears(&mut self, request: &Request, status: u16, body: &str) -> Vec<String> {
        let envelope = format!(
            r#"<e:Envelope xmlns:e="http://schemas.xmlsoap.org/soap/envelope/"><e:Body>{body}</e:Body></e:Envelope>"#
        );
        self.answer(request, status, Some(&envelope));
        self.look().1
    }
}

fn action(request: &Request) -> &str {
    let header = request
        .headers
        .iter()
        .find(|(name, _)| name == "SOAPAction");
    &header.unwrap().1
}

#[test]
fn a_document_has_the_elements_of_its_schema_and_a_result_its_types() {
    let mut shop = Shop::start("show(shop.price('cup & <saucer>', [1, 2]));");
    let requests = shop.describe();
    assert_eq!(requests.len(), 1);
    assert_eq!(requests[0].address, "http://shop/11");
    assert_eq!(action(&requests[0]), "\"urn:price\"");
    let sent = "<soap:Body><price xmlns=\"urn:goods\"><name>cup &amp; &lt;saucer&gt;</name>\
                <size>1</size><size>2</size></price></soap:Body>";
    assert!(requests[0].body.contains(sent), "{}", requests[0].body);

    let offer = r#"<g:priceResponse xmlns:g="urn:goods"><g:offer>
        <g:euros>4.50</g:euros><g:isNew>true</g:isNew><g:colour>007</g:colour>
    </g:offer></g:priceResponse>"#;
    let texts = shop.hears(&requests[0], 200, offer);
    assert_eq!(texts, [r#"{"euros":4.5,"isNew":true,"colour":["007"]}"#]);
}

#[test]
fn a_procedure_call_names_types_and_reads_those_of_the_result() {
    let mut shop = Shop::start("show(shop.order('cup', 3));");
    let requests = shop.describe();
    assert_eq!(action(&requests[0]), "\"urn:order\"");
    let sent = "<m:order xmlns:m=\"urn:orders\"><name xsi:type=\"xsd:string\">cup</name>\
                <count xsi:type=\"xsd:int\">3</count></m:order>";
    assert!(requests[0].body.contains(sent), "{}", requests[0].body);

    let left = r##"<m:orderResponse xmlns:m="urn:orders"><return href="#left"/></m:orderResponse>
        <multiRef id="left" xmlns:i="http://www.w3.org/2001/XMLSchema-instance" i:type="xsd:int">12</multiRef>"##;
    assert_eq!(shop.hears(&requests[0], 200, left), ["12"]);
}

#[test]
fn what_goes_wrong_is_a_fault() {
    let mut shop = Shop::start(
        "show(shop.order('cup', 0)); show(shop.order('cup', 1)); show(shop.steal('cup'));",
    );
    let (requests, _) = shop.look();
    shop.answer(&requests[0], 200, Some(SHOP));
    let (requests, texts) = shop.look();
    assert_eq!(
        texts,
        ["loaded", "Client: The service has no operation steal."]
    );

    let fault =
        "<e:Fault><faultcode>e:Client</faultcode><faultstring>none ordered</faultstring></e:Fault>";
    assert_eq!(
        shop.hears(&requests[0], 500, fault),
        ["e:Client: none ordered"]
    );
    shop.answer(&requests[1], 0, None);
    assert_eq!(shop.look().1, ["Server: There is no response (status 0)."]);
}

#[test]
fn without_a_description_all_calls_fail() {
    for (status, body) in [
        (404, Some("<html/>")),
        (200, Some("<html/>")),
        (200, Some("<<&")),
        (0, None),
    ] {
        let mut shop = Shop::start("show(shop.order('cup', 1));");
        let (requests, _) = shop.look();
        shop.answer(&requests[0], status, body);
        let (requests, texts) = shop.look();
        assert!(requests.is_empty(), "status {status}");
        assert_eq!(texts.len(), 2, "{texts:?}");
        assert!(
            texts[0].starts_with("http://shop/?wsdl: it describes no service")
                || texts[0].contains(&format!("status {status}")),
            "{texts:?}"
        );
        assert_eq!(texts[1], format!("Client: {}", texts[0]));
    }
}

#[test]
fn a_log_says_what_happens_at_a_service() {
    let said = |level: &str| {
        let calls = format!(
            "var log = new Log({level}, 'shop');
             log.onLog = function(text) {{ trace(text.substr(0, 20)); }};
             shop = new WebService('http://shop/?wsdl', log);
             shop.order('cup', 2);"
        );
        let mut shop = Shop::start(&calls);
        let (requests, _) = shop.look();
        shop.answer(&requests[1], 200, Some(SHOP));
        let (requests, mut texts) = shop.look();
        shop.answer(&requests[0], 500, None);
        texts.extend(shop.look().1);
        texts
    };
    let brief = ["shop: the service is", "shop: order has faile"].map(|text| text[..20].to_owned());
    assert_eq!(said("undefined"), brief[..]);
    assert_eq!(said("Log.NONE"), [""; 0]);
    let known = brief[0].as_str();
    let failed = brief[1].as_str();
    assert_eq!(said("Log.VERBOSE"), [known, "shop: calls order", failed]);
    assert_eq!(said("Log.DEBUG").len(), 5);
}
