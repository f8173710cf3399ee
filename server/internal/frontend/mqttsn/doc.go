// Package mqttsn is a gateway from MQTT-SN 1.2 over UDP to MQTT 5.0.
//
//	listener := mqttsn.New(socket, cfg)
//	conn, err := listener.Accept() // speaks MQTT for one client
//
// Sessions, wills, permissions and relays are therefore those of MQTT, and the gateway stores nothing. It passes on packet identifiers and
// acks, and never makes an ack itself, so each means what it does over TCP. The broker also logs the topic ids, the will and the sleep
// (package sensor), so a sleeper can wake at any node, and after a crash.
//
// One goroutine reads the socket, and each link to the broker has two. They and the timers share the gateway's lock, which is never held
// while waiting for the broker.
package mqttsn
