// Package amqp091 implements the state machine of an AMQP 0-9-1 connection and its channels. It turns frames into calls
// to package broker, and the results into frames. It does not access files or make decisions about messages. Package
// frontend provides the socket, the outbox, login, throttling and closing.
//
// # Goroutines
//
// A connection has up to two. The reader, which is the caller of [Serve], owns the state of the connection and its
// channels. It reads a buffer, handles every frame in it, and flushes the staged work to the broker in one batch. The
// writer runs a [frontend.Writer]. All output from any goroutine goes through its outbox, so the order of decisions is
// the order on the wire. A goroutine that adds a small amount of output sends it directly if the socket does not block.
//
// # Errors
//
// Handlers return *amqp.Error. Its code alone decides whether the channel or the connection is closed (ERR-03). After
// the broker has closed a channel, it discards everything on it but the client's reply.
//
// # How a connection ends
//
// Closing a socket with unread input resets it. The client's next write then fails, and it may lose data that it has not
// read yet. So the broker keeps reading until the client replies, and resets the socket only if the client does not.
//
//	cause                            broker sends       broker reads              until, at most
//	client's connection.close        close-ok           discards, with no buffer  client hangs up; 30 s
//	client error                     connection.close   close-ok                  close-ok; 1 s if it keeps sending; 30 s or a heartbeat
//	operator, deleted user or vhost  connection.close   close-ok                  the same; at once if it publishes without confirms
//	shutdown                         connection.close   pending input, close-ok   close-ok; 1 s; at once if it publishes without confirms
//	handover, without confirms       connection.close   publishes, acks, close-ok close-ok; 250 ms: see parting.go
//	refused login                    connection.close   close-ok                  1 s before the reply, then as for a client error
//	the same, without capability     nothing            discards                  1 s
//	handshake out of order           nothing            discards                  3 s
//	handshake or heartbeat timeout   nothing            nothing                   at once
//	stalled message or frame         connection.close   close-ok                  after 30 min or more, then as for a client error
//	client stops reading             as much as fits    nothing                   after 30 min or more, then 5 s
//	another protocol                 protocol header    nothing                   at once
//	client hangs up or half-closes   remaining output   nothing                   5 s for the writer
//
// The capability is authentication_failure_close. A connection blocked by an alarm reads nothing, but notices a shutdown
// or an operator's close at once, and a hang-up within a second. The same holds with TLS, whose close counts as a hang-up.
//
// # Output order
//
// While the reader handles a buffer, notices (confirms and consumer cancellations) wait in the outbox, so replies go first.
// With confirms, a returned message is sent in confirm order, but before the reply to any later method.
//
// # Back-pressure
//
// The reader handles one buffer at a time and blocks in the append, so TCP slows a client that publishes faster than the
// log can write. The reader of a publishing connection also waits, in package frontend:
//
//   - during a memory or disk alarm, until the alarm clears or the connection ends (CONN-20);
//   - on a full disk, holding the batch that did not fit;
//   - for a few ms before each buffer, if it is a heavy publisher and a light one is active;
//   - while its user or virtual host is over a publish rate limit.
//
// Deliveries to a client that does not read stop at the broker's limit for a connection. The reader also stops reading
// while the client does not read its replies.
//
// # Adding a method
//
// In internal/wire/amqp, add its codec to its class's file, a row to method_table.go and a fuzz seed. Here, add a case to methods.go, and a handler
// that checks the protocol's rules and calls the broker. Add a client scenario, a frame-by-frame test for errors that a stock client cannot
// make, and a row to rigs/permtest/rows_amqp_test.go.
package amqp091
