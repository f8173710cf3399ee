// Package mqttlink carries MQTT messages between two brokers, as a client with a persistent session at each.
//
//	remote, err := mqttlink.Open(ctx, options, dial)
//	err = mqttlink.Run(ctx, local, remote, rules, meter)
//
// A link stores nothing. It publishes a message with the packet identifier that its source has chosen, and passes each ack to the other
// broker. The two sessions thus complete one handshake, and QoS 2 holds through a crash of the link. A client library chooses identifiers
// and answers PUBREC itself, so it would double the messages in flight.
//
// No Local keeps a message from returning, or before MQTT 5.0 Mosquitto's bridge flag. Run has a reader for each end, and waits for them.
package mqttlink
