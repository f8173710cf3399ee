// Package mqtt encodes and decodes MQTT 3.1, 3.1.1 and 5.0: packets, properties and reason codes, for both clients and
// servers.
//
// It handles syntax only. The caller tracks which packet is expected, what a topic means and which client may publish.
// The package does no I/O, starts no goroutines and keeps no state.
//
// Decoders check every length against the input before using it, and return an *Error with an MQTT 5.0 reason code.
// Results borrow from the input. Encoders append to the caller's slice and cannot fail; they omit fields that the
// protocol version lacks.
//
// Parse packets in place in a read buffer:
//
//	for {
//		p, n, err := mqtt.ParsePacket(buf, version, limit)
//		if err != nil || n == 0 {
//			return buf, err // n == 0: read more
//		}
//		buf = buf[n:]
//		if p.Type == mqtt.PUBLISH {
//			publish, err := mqtt.ParsePublish(p, version)
//			…
//		}
//	}
//
// Append packets to a write buffer:
//
//	out = mqtt.AppendAck(out, version, mqtt.Ack{Type: mqtt.PUBACK, ID: publish.ID})
package mqtt
