// Package xnative finds the x-native header of a stored message, and tells which protocol wrote it. MQTT and AMQP 0-10 both keep there
// what a content header of AMQP 0-9-1 cannot say. docs/spec/format.md has the layout. The package keeps no state, and its results borrow from
// the message.
//
//	if xnative.FromMQTT(&header, record.Flags()) { … }
package xnative
