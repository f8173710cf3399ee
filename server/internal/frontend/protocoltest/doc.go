// Package protocoltest tests MQTT, AMQP 1.0, AMQP 0-10, STOMP and the stream protocol with scripted clients against a whole server. It has
// only tests. A file's name begins with its protocol, or with "every" if it tests what all front ends share.
//
// They share a folder so that Go links one server for all of them. Beside a front end's internal tests, they would also make Go compile
// every package between that front end and the server again.
package protocoltest
