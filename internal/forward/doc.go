// Package forward carries messages from one broker to another: it consumes, publishes, and acknowledges on confirm. It is the engine of
// shovels and federation, and knows brokers only as their client.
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
package forward
