// Package shoveltest tests shovels of AMQP 0-9-1 and 1.0 between whole servers. It has only tests.
//
// They are not in package bridge, because that has internal tests too: Go would compile every package between it and the server again.
package shoveltest
