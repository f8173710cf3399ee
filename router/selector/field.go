package selector

import "strings"

// Message is what a selector tests. The values that it returns must stay valid as long as an [Evaluator] holds it.
type Message interface {
	// Header returns the application's header with this name, or NULL, and about how many bytes it examined.
	Header(name string) (v Value, work int)
	// ApplicationProperty is Header for the application properties that an AMQP 1.0 consumer would get.
	ApplicationProperty(name string) (v Value, work int)
	// Property returns a standard property, or NULL, and about how many bytes it examined.
	Property(p Property) (v Value, work int)
	// Body returns the body. It is called only for a selector that names a field of the body.
	Body() []byte
}

// Property is a field that protocols define, as opposed to a header that an application sets.
type Property uint8

// The properties. They are strings unless noted.
const (
	noProperty Property = iota
	ContentType
	ContentEncoding
	DeliveryMode // 1 or 2
	Priority     // a number
	CorrelationID
	ReplyTo
	Expiration
	MessageID
	Timestamp // in seconds since 1970
	Type
	UserID
	AppID
	ClusterID
	Exchange
	RoutingKey
	To
	CreationTime // in milliseconds since 1970
	GroupID
	GroupSequence // a number
	DeliveryCount // 1 for the first delivery
	Subject
	ReplyAddress // ReplyTo as an address of AMQP 1.0
	ReplyToGroupID
	ExpiryTime         // in milliseconds since 1970
	TypedMessageID     // a string, a number or binary, as in AMQP 1.0
	TypedCorrelationID // likewise
	JMSMessageID       // a string id as it is, a UUID as urn:uuid:…, and other types as ID:AMQP_ULONG:… or ID:AMQP_BINARY:…
	JMSCorrelationID   // likewise
	JMSType            // Subject, or else Type
	Origin             // stands for the publisher's container
	Now                // the time of the evaluation, in milliseconds since 1970

	// The evaluator derives these from the ones above.
	jmsPriority
	jmsDeliveryMode
	jmsMessageIDText // as Qpid JMS shows it
)

// propertyNames has the names that work alone and after "properties.".
var propertyNames = map[string]Property{
	"content_type": ContentType, "content_encoding": ContentEncoding, "delivery_mode": DeliveryMode, "priority": Priority,
	"correlation_id": CorrelationID, "reply_to": ReplyTo, "expiration": Expiration, "message_id": MessageID, "timestamp": Timestamp,
	"type": Type, "user_id": UserID, "app_id": AppID, "cluster_id": ClusterID, "exchange": Exchange, "routing_key": RoutingKey,
}

// amqpNames has the names that Apache's selector filter adds or redefines after "amqp.".
var amqpNames = map[string]Property{
	"priority": jmsPriority, "creation_time": CreationTime, "to": To, "subject": JMSType, "group_id": GroupID, "group_sequence": GroupSequence,
	"reply_to_group_id": ReplyToGroupID, "absolute_expiry_time": ExpiryTime,
}

// amqpNamesInJMS has those that are different again for an AMQP 1.0 link.
var amqpNamesInJMS = map[string]Property{"message_id": JMSMessageID, "correlation_id": JMSCorrelationID, "reply_to": ReplyAddress}

var jmsNames = map[string]Property{
	"JMSMessageID": JMSMessageID, "JMSCorrelationID": JMSCorrelationID, "JMSType": JMSType, "JMSPriority": jmsPriority,
	"JMSTimestamp": CreationTime, "JMSDeliveryMode": jmsDeliveryMode, "JMSXGroupID": GroupID, "JMSXGroupSeq": GroupSequence,
	"JMSXUserID": UserID, "JMSXDeliveryCount": DeliveryCount,
}

// field says where an identifier's value is. If it names both a header and a property, the header wins: `type` and `priority` are
// common names for an application's headers, and rabbitmq-jms-client sends the JMS fields as headers.
type field struct {
	header       string
	property     Property
	application  bool         // header names an application property of AMQP 1.0
	binaryIsText bool         // a binary value counts as a string
	path         []step       // into the body
	pathKey      string       // equal for equal paths
	variable     func() Value // see [Variables]
	variableName string
}

// plainField resolves an identifier without a prefix.
func plainField(name string, jms bool) *field {
	if name == "JMSXUserID" { // the broker vouches for it, so a header must not replace it
		return &field{property: UserID}
	}
	if p, ok := jmsNames[name]; ok || jms {
		return &field{header: name, property: p, application: jms}
	}
	return &field{header: name, property: propertyNames[name]}
}

// storedID turns a message id as Qpid JMS shows it into the form of [JMSMessageID].
func storedID(id string) string {
	if uuid, ok := strings.CutPrefix(id, "ID:AMQP_UUID:"); ok {
		return "urn:uuid:" + uuid
	}
	if text, ok := strings.CutPrefix(id, "ID:AMQP_STRING:"); ok {
		return text
	}
	return strings.TrimPrefix(id, "ID:AMQP_NO_PREFIX:")
}

// shownID reverses storedID (A1-JMSG-03).
func shownID(id Value) Value {
	if id.kind != kindString || strings.HasPrefix(id.text, "ID:") {
		return id
	}
	if uuid, ok := strings.CutPrefix(id.text, "urn:uuid:"); ok {
		return String(append([]byte("ID:AMQP_UUID:"), uuid...))
	}
	return String(append([]byte("ID:AMQP_NO_PREFIX:"), id.text...))
}
