package main

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/internal/dev/stomptest"
)

const (
	queue  = "/queue/stomp-benchmark"
	window = 200 // messages in a batch
)

func main() { lab.Main(run) }

func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	flags := flag.NewFlagSet("stomp", flag.ContinueOnError)
	flags.SetOutput(errOut)
	address, pid := flags.String("address", "127.0.0.1:61613", "of the STOMP port"), flags.Int("pid", 0, "of the broker")
	batches := flags.Int("batches", 250, "of 200 messages")
	parts, ok := lab.Parse(flags, args, []lab.Part{{Name: "queue", Measure: func(ctx context.Context) error {
		meter := contender.NewMeter(*pid)
		if err := meter.Begin(); err != nil {
			return err
		}
		err := exchange(ctx, *address, *batches)
		used, lost := meter.End()
		if err = cmp.Or(err, lost); err == nil {
			fmt.Fprintf(out, "%v of CPU time per message\n", used.CPU/time.Duration(*batches*window))
		}
		return err
	}}})
	if !ok {
		return lab.ExitFailed
	}
	return lab.Run(ctx, "stomp", parts, new(scorecard.Card), errOut)
}

func exchange(ctx context.Context, address string, batches int) (err error) {
	var clients [2]*stomptest.Conn
	for i := range clients {
		socket, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		defer socket.Close()
		defer context.AfterFunc(ctx, func() { socket.Close() })()
		clients[i] = stomptest.New(socket, time.Minute)
		if err := clients[i].LogIn("guest", "guest", "/"); err != nil {
			return err
		}
	}
	received := make(chan error, 1)
	go func() { received <- receive(clients[1], batches*window) }()
	batch := bytes.Repeat(stomptest.Encode("SEND", strings.Repeat("m", 1024), "destination", queue, "persistent", "true", "receipt", "r"), window)
	for n := 0; n < batches*window && err == nil; n++ {
		if n%window == 0 {
			err = clients[0].Ask(batch)
		} else {
			err = clients[0].Ask(nil)
		}
	}
	return cmp.Or(err, <-received)
}

func receive(c *stomptest.Conn, messages int) error {
	err := c.Call("SUBSCRIBE", "", "id", "0", "destination", queue, "ack", "client-individual", "prefetch-count", fmt.Sprint(window))
	for n := 0; n < messages && err == nil; n++ {
		var m *stomptest.Frame
		if m, err = c.Receive(); err == nil {
			_, err = c.Write(stomptest.Encode("ACK", "", "id", m.Headers["ack"]))
		}
	}
	return cmp.Or(err, c.Call("DISCONNECT", ""))
}
