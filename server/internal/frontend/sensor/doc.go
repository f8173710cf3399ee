// Package sensor encodes the part of an MQTT-SN session that MQTT has no place for. The gateway may run on any node, so it sends that
// state over its MQTT connection, and the MQTT front end logs it with the session. The package runs no goroutines.
//
//	connect.Properties = state.AppendTo(connect.Properties)
//	state = sensor.Parse(connack.Properties)
//
// A CONNECT with a [State] opts in. Its CONNACK has the state that now applies; that of an older broker has none. From then on the gateway
// sends each change in an AUTH packet, and the broker answers with an AUTH once the change is safe.
package sensor
