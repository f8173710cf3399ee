// Package snwire encodes and decodes the packets of MQTT-SN 1.2, except those for discovery and forwarders. It does no I/O.
//
//	p, ok := snwire.Parse(datagram)
//	answer := snwire.Packet{Type: snwire.PubAck, Topic: p.Topic, ID: p.ID}.Append(nil)
package snwire
