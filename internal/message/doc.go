// Package message reads and edits the properties and headers that the broker acts on: CC and BCC keys, expiration, delay
// and stream offsets. It also builds dead letters and converts messages of MQTT, AMQP 1.0 and AMQP 0-10 to and from the stored form.
//
// Every message is stored with an AMQP 0-9-1 content header, whatever protocol it arrived by, so readers of the log need
// only one format (see native.go, amqp1.go and amqp010.go). The package keeps no state and knows no queues or clients. Results
// borrow from the message.
//
//	m, err := message.Stored(record) // ready to be published again
//	keys, err := m.RoutedCopies()
package message
