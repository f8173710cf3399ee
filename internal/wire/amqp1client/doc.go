// Package amqp1client opens AMQP 1.0 connections for the load generator and for shovels, and reads their frames in place. Sessions and
// links are the caller's job.
//
//	conn, err := amqp1client.Open(socket, amqp1client.Config{User: "guest", Password: "guest", Timeout: time.Minute, ReadSize: 4096})
//	err = conn.Send(0, &amqp1.Begin{IncomingWindow: amqp1client.Window, OutgoingWindow: amqp1client.Window})
//	frame, err := conn.Read()
//
// A timer sends heartbeats until the connection is closed.
package amqp1client
