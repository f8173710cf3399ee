// Package client is a low-level client for any AMQP 0-9-1 broker. It dials with or without TLS, logs in, calls methods,
// reads frames and publishes already encoded messages.
//
// It serves programs that need the raw protocol: the load generator, which parses frames in place, and the tools that
// move messages between brokers without re-encoding properties. It knows nothing of the log and never retries.
//
//	address, err := client.ParseURL("amqp://guest:guest@127.0.0.1:5672/", client.TLS{})
//	conn, err := client.Dial(ctx, address, client.Config{Product: "mine"})
//	_, err = conn.Call(client.FirstChannel, &amqp.QueueDeclare{Queue: "q", Durable: true}, amqp.QueueDeclareOkID)
//
//	p, err := client.NewPublisher(conn, client.PublisherConfig{Window: 1000})
//	tag, err := p.Publish(ctx, client.Publishing{Keys: keys, Header: header, Body: body, Mandatory: true})
//	err = p.Wait(ctx) // until every message is confirmed
//
// A [Conn] starts no goroutine, except for heartbeats. It allows one reader and several writers at a time. A [Publisher] takes over its
// connection and reads from it in a goroutine, which Close waits for. Publish buffers or sends the message before it
// returns, so the caller may reuse its slices. An error from the broker is a [*Closed] with the broker's code and text.
package client
