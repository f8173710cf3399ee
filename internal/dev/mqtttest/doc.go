// Package mqtttest is a scripted MQTT client for tests and rigs. It sends what the caller says, valid or not, and never answers a
// packet unless the caller asks.
//
// [Conn] returns errors, for callers that expect connections to fail. [Client] wraps it and fails a test instead:
//
//	c := mqtttest.DialClient(t, address, mqtt.V5, timeout)
//	c.Connect("meter", mqtttest.Stored)
//	c.Subscribe(mqtttest.Filter("room/+", 1))
//	c.Publish(mqtt.Publish{QoS: 1, Topic: []byte("room/1")}) // waits for PUBACK
//	c.Ack(mqtt.PUBACK, c.Message().ID)
//	c.Disconnect()
//
// [Session] keeps unfinished QoS 1 and 2 exchanges for a client that reconnects.
//
// The package starts no goroutine, so a client reads only while its caller waits for a packet. It imports only the codec, so the
// front end's own tests can use it.
package mqtttest
