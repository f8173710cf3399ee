// Package mqttlink carries MQTT messages between two brokers, as a client with a persistent session at each.
//
//	remote, err := mqttlink.Open(ctx, options, dial)
//	err = mqttlink.Run(ctx, local, remote, out, in, meter)
//
// A link stores nothing. It publishes a message with the packet identifier that its source has chosen, and passes each ack to the other
// broker. The two sessions thus complete one handshake, and QoS 2 holds through a crash of the link. A client library chooses identifiers
// and answers PUBREC itself, so it would double the messages in flight.
//
// No Local keeps a message from returning, or before MQTT 5.0 Mosquitto's bridge flag.
//
// A message that the destination will never take is set aside, and then acked. The link learns that from the limits in CONNACK
// (limits.go), from a reason code (lane.go) or from repeated hang-ups (probe.go).
//
// For each direction Run has a reader, a sender and a goroutine that subscribes. It waits for them.
package mqttlink
