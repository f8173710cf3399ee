// Package sessiontest tests the MQTT front end with scripted clients against a running broker. It has only tests.
//
// They are not in package mqtt, because that has internal tests too: Go would compile every package between it and the server again.
package sessiontest
