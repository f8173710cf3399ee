// Package amqp091 says what a client may do now: it is the state machine of an AMQP 0-9-1 connection
// and of its channels. It turns frames into calls of package broker and answers into frames. It knows no
// files and decides nothing about messages.
//
// # Goroutines
//
// Each connection has two. The reader, which is the caller of [Serve], owns all state of the
// connection and its channels: it reads, handles every frame of what it read, and then flushes what
// these frames staged to the broker in one batch. The writer waits for the outbox and writes what it
// holds. Whatever has to be sent goes through the outbox, from any goroutine, so that the order in which
// things are decided is the order on the wire. If it is little, and the socket takes it at once, the goroutine that brought it also
// sends it.
//
// # Errors
//
// Handlers return *amqp.Error. Its code alone decides whether the channel or the connection is closed
// (ERR-03). A channel that has been closed by us discards everything but the answer.
//
// # How a connection ends
//
// Who closes a socket with unread input resets it. The client's next write then fails, and it may lose what it has not read
// yet. So the broker reads on until the client has answered, and resets the socket only of one that does not listen.
//
//	ended by                           is sent             is read                         until, at most
//	client's connection.close          close-ok            and dropped, with no buffer     client hangs up, 30 s
//	fault of the client                connection.close    for close-ok                    close-ok; 1 s if it goes on sending; 30 s or a heartbeat
//	operator, deleted user or vhost    connection.close    for close-ok                    the same; at once if it publishes without confirms
//	shutdown                           connection.close    what has arrived, for close-ok  close-ok, 1 s; at once if it publishes without confirms
//	refused login                      connection.close    for close-ok                    a second before the answer, then as a fault
//	refused login, client cannot tell  nothing             and dropped                     1 s
//	handshake out of order             nothing             and dropped                     3 s
//	handshake too slow, no heartbeats  nothing             nothing                         at once
//	message or frame that stops      connection.close    for close-ok                    as a fault; half an hour or more before it
//	client that takes nothing        what it takes       nothing                         5 s; half an hour or more before it
//	another protocol                   protocol header     nothing                         at once
//	client hangs up, also half         what is left        nothing                         5 s for the writer
//
// A connection that an alarm blocks reads nothing, but hears of a shutdown or an operator's close at once, and within a
// second that its client has hung up. TLS changes nothing of this: its own end counts as hanging up.
//
// # What comes first
//
// While the reader handles what it has read, confirms and the ends of consumers wait in the outbox: answers go first. A message
// that comes back to a publisher with confirms stands in their order, but before any answer to what came behind it.
//
// # Back-pressure
//
// Publishers: the reader handles one buffer at a time and stands still in the append, so a client that
// publishes faster than the log can write is slowed down by TCP. While memory or disk are low, package
// alarm, the reader of a connection that publishes waits in a select until they are not, or until the
// connection ends (CONN-20); on a full disk with the batch that did not fit. One that publishes much stands still for
// some ms before it handles what it has read, while somebody else publishes little. One whose user or virtual host has a limit
// of what it publishes a second stands still until that is kept. Consumers: deliveries to a connection
// that does not read stop at the broker's limit for it. Replies: the reader stops reading when its peer does not take
// its answers.
package amqp091
