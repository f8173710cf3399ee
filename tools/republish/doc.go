// Package republish sends archive messages to a broker's exchanges or queues, unchanged and at a chosen pace.
//
// Every publish is mandatory and confirmed, so no message is lost silently. A [Sender] keeps a window of unconfirmed
// publishes, counts unroutable messages, and stops at the first nack. It saves the LSN up to which all messages are
// confirmed in a [Progress] file. Resuming from there may send some messages twice but skips none.
//
//	s, err := republish.Open(ctx, republish.Config{Address: address, Pace: republish.Pace{Speed: 10}})
//	for … {
//		err = s.Send(ctx, message)
//	}
//	result, err := s.Finish(ctx)
//
// A message that goes directly to a queue keeps its routing key, and its CC and BCC headers are not followed. Millrace has an extension
// for that; other brokers get a temporary fanout exchange for each queue.
//
// A Sender is not safe for concurrent use. It publishes on one connection, which has a reader goroutine (package client).
// On a second connection it checks that each exchange or queue exists before first use, because publishing to a missing
// exchange would close the channel with all messages in flight.
package republish
