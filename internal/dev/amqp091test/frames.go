package amqp091test

import "github.com/millrace-mq/millrace/internal/wire/amqp"

// Plain returns the connection.start-ok of a PLAIN login.
func Plain(user, password string, properties amqp.Table) *amqp.ConnectionStartOk {
	return &amqp.ConnectionStartOk{ClientProperties: properties, Mechanism: "PLAIN", Response: "\x00" + user + "\x00" + password, Locale: "en_US"}
}

// Handshake encodes everything that a client sends from the protocol header to connection.open.
func Handshake(login *amqp.ConnectionStartOk, tune *amqp.ConnectionTuneOk, vhost string) []byte {
	return append([]byte(amqp.ProtocolHeader), Methods(0, login, tune, &amqp.ConnectionOpen{VirtualHost: vhost})...)
}

// Methods encodes methods on one channel.
func Methods(channel uint16, methods ...amqp.Method) (out []byte) {
	for _, m := range methods {
		out = amqp.AppendMethod(out, channel, m)
	}
	return out
}

// Message encodes a basic.publish with its content, in frames of at most frameMax bytes.
func Message(channel uint16, m *amqp.BasicPublish, p amqp.Properties, body []byte, frameMax uint32) []byte {
	return amqp.AppendContent(Methods(channel, m), channel, amqp.AppendHeader(nil, uint64(len(body)), &p), body, frameMax)
}
