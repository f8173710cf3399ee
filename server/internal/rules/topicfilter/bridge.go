package topicfilter

// BridgeProperty is the first user property in the CONNECT of a Millrace bridge. A bridge repeats a message that gets "quota exceeded", so the
// broker sends it that code only if no subscriber has got the message and waiting can help. If some have, the ack is a success with
// this property.
const BridgeProperty = "x-millrace-bridge"
