// Package amqp10 makes the ends of a shovel out of AMQP 1.0 connections. Each connection has one session with one link. The caller dials,
// and package forward does the rest.
//
//	source, err := amqp10.Receive(ctx, socket, uri, amqp10.SourceConfig{Address: "/queues/a", Prefetch: 100, MaxSize: 16 << 20})
//	destination, err := amqp10.Send(ctx, other, uri, feedback, amqp10.DestinationConfig{Address: "/queues/b"})
//
// Between two such ends a message travels as it was encoded. Otherwise package message converts it to and from the stored form, which
// keeps its sections.
//
// A destination has a goroutine that reads outcomes and credit. A source reads in Receive. Both have a timer for heartbeats.
package amqp10
