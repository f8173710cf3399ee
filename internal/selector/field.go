package selector

import "strings"

// Message is what a selector tests. The values that it returns must stay valid as long as an [Evaluator] holds it.
type Message interface {
	// Header returns the application's header with this name, or NULL, and about how many bytes it examined.
	Header(name string) (v Value, work int)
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

	// The evaluator derives these from the ones above.
	jmsPriority
	jmsDeliveryMode
)

// propertyNames has the names that work alone and after "properties.".
var propertyNames = map[string]Property{
	"content_type": ContentType, "content_encoding": ContentEncoding, "delivery_mode": DeliveryMode, "priority": Priority,
	"correlation_id": CorrelationID, "reply_to": ReplyTo, "expiration": Expiration, "message_id": MessageID, "timestamp": Timestamp,
	"type": Type, "user_id": UserID, "app_id": AppID, "cluster_id": ClusterID, "exchange": Exchange, "routing_key": RoutingKey,
}

// amqpNames has the names that Apache's selector filter adds or redefines after "amqp.".
var amqpNames = map[string]Property{
	"priority": jmsPriority, "creation_time": CreationTime, "to": To, "subject": Type, "group_id": GroupID, "group_sequence": GroupSequence,
}

var jmsNames = map[string]Property{
	"JMSMessageID": MessageID, "JMSCorrelationID": CorrelationID, "JMSType": Type, "JMSPriority": jmsPriority,
	"JMSTimestamp": CreationTime, "JMSDeliveryMode": jmsDeliveryMode, "JMSXGroupID": GroupID, "JMSXGroupSeq": GroupSequence,
	"JMSXUserID": UserID, "JMSXDeliveryCount": DeliveryCount,
}

// field says where an identifier's value is. If it names both a header and a property, the header wins: `type` and `priority` are
// common names for an application's headers, and rabbitmq-jms-client sends the JMS fields as headers.
type field struct {
	header   string
	property Property
	path     []step // into the body
	pathKey  string // equal for equal paths
}

// plainField resolves an identifier without a prefix.
func plainField(name string) *field {
	if name == "JMSXUserID" { // the broker vouches for it, so a header must not replace it
		return &field{property: UserID}
	}
	if p, ok := jmsNames[name]; ok {
		return &field{header: name, property: p}
	}
	return &field{header: name, property: propertyNames[name]}
}

// storedID turns a message id as Qpid JMS shows it into the id that the publisher sent.
func storedID(id string) string {
	if uuid, ok := strings.CutPrefix(id, "ID:AMQP_UUID:"); ok {
		return "urn:uuid:" + uuid
	}
	return strings.TrimPrefix(id, "ID:AMQP_NO_PREFIX:")
}
