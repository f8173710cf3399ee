package measure

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/dev/stomptest"
)

const (
	stompQueue    = "/queue/stomp-benchmark"
	stompWindow   = 200 // messages in a batch
	stompMessages = 100 * stompWindow
)

// measureSTOMP measures the CPU time of a message over STOMP, on Millrace and RabbitMQ in turn.
func measureSTOMP(ctx context.Context, t *trial) (err error) {
	var ports proc.Ports
	defer ports.Release()
	var addresses [2]string
	if err := ports.Assign("127.0.0.1", &addresses[0], &addresses[1]); err != nil {
		return err
	}
	cmd := exec.Command(t.brokers.millrace, "serve", "--data", t.folder.Path+"/data", "--listen=127.0.0.1:0", "--http=none", "--mqtt=none", "--stomp", addresses[0])
	workIn(t.folder)(cmd)
	millrace, err := proc.Start(cmd)
	if err != nil {
		return err
	}
	defer millrace.Kill()
	names, brokers := []string{"Millrace"}, []*proc.Process{millrace}
	if t.flags.withRabbitMQ && proc.RabbitMQHome() != "" {
		r, startErr := startRabbitMQ(ctx, t.brokers.data, 1, proc.RabbitMQ{Settings: "stomp.listeners.tcp.1 = " + addresses[1] + "\n", Plugins: []string{"rabbitmq_stomp"}})
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, r.stop()) }()
		names, brokers = append(names, r.version), append(brokers, r.processes()...)
	}
	var costs [2][]time.Duration
	for turn := range t.flags.rounds * len(brokers) {
		i := turn % len(brokers)
		meter := contender.NewMeter(brokers[i].PID())
		if err := brokers[i].AwaitPort(ctx, addresses[i]); err != nil {
			return err
		}
		if err := meter.Begin(); err != nil {
			return err
		}
		err := runSTOMP(ctx, addresses[i])
		used, endErr := meter.End()
		if err := cmp.Or(err, endErr); err != nil {
			return err
		}
		costs[i] = append(costs[i], used.CPU/stompMessages)
	}
	t.sheet.Table(fmt.Sprintf("Medians; rounds: %d", t.flags.rounds), "", "CPU time per message")
	for i, name := range names {
		t.sheet.Row(name, short(scorecard.Percentile(costs[i], 50)))
	}
	return nil
}

// runSTOMP sends persistent messages of 1 KiB, each with a receipt. A second client receives them, and acks each.
func runSTOMP(ctx context.Context, address string) (err error) {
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
	go func() { received <- receiveSTOMP(clients[1]) }()
	batch := bytes.Repeat(stomptest.Encode("SEND", strings.Repeat("m", 1024), "destination", stompQueue, "persistent", "true", "receipt", "r"), stompWindow)
	for n := 0; n < stompMessages && err == nil; n++ {
		if n%stompWindow == 0 {
			err = clients[0].Ask(batch)
		} else {
			err = clients[0].Ask(nil)
		}
	}
	return cmp.Or(err, <-received)
}

func receiveSTOMP(c *stomptest.Conn) error {
	err := c.Call("SUBSCRIBE", "", "id", "0", "destination", stompQueue, "ack", "client-individual", "prefetch-count", fmt.Sprint(stompWindow))
	for n := 0; n < stompMessages && err == nil; n++ {
		var m *stomptest.Frame
		if m, err = c.Receive(); err == nil {
			_, err = c.Write(stomptest.Encode("ACK", "", "id", m.Headers["ack"]))
		}
	}
	return cmp.Or(err, c.Call("DISCONNECT", ""))
}
