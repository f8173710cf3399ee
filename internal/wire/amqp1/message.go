package amqp1

// Sections is a message, cut into its sections. Each is a described value, or empty if the message does not have it.
type Sections struct {
	Header, DeliveryAnnotations, MessageAnnotations Value
	Properties, ApplicationProperties               Value
	// Body holds all BodyCount sections of the body, which have the code BodyCode.
	Body      []byte
	BodyCode  Code
	BodyCount int
	Footer    Value
}

// Parse cuts a message into its sections, and checks their order, types and structure. A message may be empty.
func (s *Sections) Parse(message []byte) error {
	*s = Sections{}
	var last Code
	for rest := message; len(rest) > 0; {
		n, err := length(rest, 0)
		if err != nil {
			return err
		}
		section := Value(rest[:n:n])
		code, content := section.Code()
		if code < CodeHeader || code > CodeFooter {
			return Errorf(DecodeError, "the message has a section of an unknown type")
		}
		isBody := code >= CodeData && code <= CodeValue
		if isBody && s.BodyCount > 0 && code != s.BodyCode || code < last || code == last && code != CodeData && code != CodeSequence {
			return Errorf(DecodeError, "the message has a section %s after %s", code, last)
		}
		if want := sectionKinds[code-CodeHeader]; want != 0 && content.Kind() != want && (isBody || !content.IsNull()) {
			return Errorf(DecodeError, "the section %s holds a %s, not a %s", code, content.Kind(), want)
		}
		if err := content.Check(); err != nil {
			return err
		}
		switch code {
		case CodeHeader:
			s.Header = section
		case CodeDeliveryAnnotations:
			s.DeliveryAnnotations = section
		case CodeMessageAnnotations:
			s.MessageAnnotations = section
		case CodeProperties:
			s.Properties = section
		case CodeApplicationProperties:
			s.ApplicationProperties = section
		case CodeFooter:
			s.Footer = section
		default:
			end := len(message) - len(rest) + n
			s.Body, s.BodyCode = message[end-n-len(s.Body):end:end], code
			s.BodyCount++
		}
		last, rest = code, rest[n:]
	}
	return nil
}

// sectionKinds holds the kind of each section's content, from the header on. An amqp-value may have any.
var sectionKinds = [...]Kind{KindList, KindMap, KindMap, KindList, KindMap, KindBinary, KindList, 0, KindMap}

// Content returns the value that a section describes, or nil for a section that is absent.
func (v Value) Content() Value {
	_, content := v.Code()
	return content
}

// Header is a message's header section.
type Header struct {
	Durable       bool
	Priority      Optional[uint8]  // absent: 4
	TTL           Optional[uint32] // in milliseconds
	FirstAcquirer bool
	DeliveryCount uint32

	// HasDurable says that the field durable was present. It is not encoded.
	HasDurable bool
}

// Decode decodes a header section, which may be absent.
func (h *Header) Decode(section Value) error {
	list := section.Content()
	if list.IsNull() {
		*h = Header{}
		return nil
	}
	f := fieldsOf(CodeHeader, list)
	h.Durable, h.HasDurable = f.next("durable", KindBool).Bool()
	h.Priority = number[uint8](&f, "priority", KindUbyte)
	h.TTL = f.optionalUint("ttl")
	h.FirstAcquirer = f.bool("first-acquirer")
	h.DeliveryCount = f.uint("delivery-count")
	return f.end()
}

// Append appends the section.
func (h *Header) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeHeader)
	w.bool(h.Durable)
	w.ubyte(h.Priority)
	w.optionalUint(h.TTL)
	w.bool(h.FirstAcquirer)
	w.uint(h.DeliveryCount)
	return w.end()
}

// Properties holds the encoded fields of a properties section. A field that is null is empty.
type Properties [ReplyToGroupID + 1]Value

// The indexes of [Properties].
const (
	MessageID = iota
	UserID
	To
	Subject
	ReplyTo
	CorrelationID
	ContentType
	ContentEncoding
	AbsoluteExpiryTime
	CreationTime
	GroupID
	GroupSequence
	ReplyToGroupID
)

// PropertyNames holds the standard's names of the fields.
var PropertyNames = [len(Properties{})]string{
	"message-id", "user-id", "to", "subject", "reply-to", "correlation-id", "content-type", "content-encoding", "absolute-expiry-time",
	"creation-time", "group-id", "group-sequence", "reply-to-group-id",
}

// Decode cuts a properties section, which may be absent, into its fields. It does not check their types.
func (p *Properties) Decode(section Value) error {
	*p = Properties{}
	f := fields{code: CodeProperties, items: section.Content().Items()}
	for i := 0; i < len(p) && f.items.Len() > 0; i++ {
		if v := f.items.Next(); !v.IsNull() {
			p[i] = v
		}
	}
	return f.end()
}

// Append appends the section.
func (p *Properties) Append(dst []byte) []byte {
	w := beginComposite(dst, CodeProperties)
	for _, v := range p {
		if !w.skip(len(v) == 0) {
			w.add(append(w.b, v...))
		}
	}
	return w.end()
}

// Encode returns the encoding of a value, as [Append] does.
func Encode(v any) Value { return Append(nil, v) }
