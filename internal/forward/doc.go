// Package forward carries messages from one broker to another: it consumes, publishes, and acknowledges on confirm. It is the engine of
// shovels, federation and `millrace move`, and knows brokers only as their client.
//
//	meter := new(forward.Meter)
//	options := forward.Options{Meter: meter, Delay: 5 * time.Second}
//	err := forward.Retry(ctx, meter, options.Delay, func(ctx context.Context) error {
//		return forward.Run(ctx, openSource, openDestination, options)
//	})
//
// [Run] connects the destination before the source. While the destination is down, full or refusing, Run keeps the source open and
// sends the messages again from memory, so the source does not count failed deliveries. [Consume] and [Publish] make ends of
// AMQP 0-9-1 connections; other protocols implement [Source] and [Destination].
//
// Messages are sent in order, and acknowledged only as a prefix. A new connection starts with the oldest message that is not confirmed,
// so first arrivals stay in order. A refusal can break the order, because later messages are on their way by then. After one, messages
// go one at a time until there has been none for a second.
//
// A message that the destination will never take goes to [Options.SetAside], and is acknowledged in its turn once that copy is safe.
// aside.go tells such refusals from those that pass.
//
// Run has three goroutines, which receive, send and acknowledge, and waits for them. Each takes all the work that is ready, so writes and
// acknowledgements form batches under load and are not delayed otherwise. An idle link sets no timer.
package forward
