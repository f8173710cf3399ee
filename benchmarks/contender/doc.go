// Package contender identifies or starts the broker under test, and measures the CPU time and memory of its processes.
//
// A running broker is given by its URL, plus its process ids if its cost is to be measured. Otherwise the package runs
// this executable or another one as 'millrace serve' on a temporary folder. It never speaks AMQP; package load does.
//
//	c, err := contender.Parse("rabbitmq=amqp://guest:guest@127.0.0.1:5672/,pid=4711", client.TLS{})
//	running, err := c.Start(ctx, contender.Settings{})
//	defer running.Stop()
//
// Each started broker has a goroutine that reads its output and waits for it to exit. Each [Meter] has one that samples
// memory between Begin and End. Stop and End wait for them.
package contender
