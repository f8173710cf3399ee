package e2e_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// mqttBroker is Millrace or Mosquitto on a folder and a port of its own.
type mqttBroker struct {
	*scale
	address string
	// run starts the broker and waits until it listens. Mosquitto ignores the
	// flags.
	run func(flags ...string)
}

func millraceForMQTT(t *testing.T) *mqttBroker {
	b := &mqttBroker{scale: newScale(t), address: fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))}
	b.run = func(flags ...string) { b.start(append(flags, "--mqtt", b.address, "--log-level", "warn")...) }
	return b
}

func mosquitto(t *testing.T) *mqttBroker {
	port := brokertest.FreePort(t)
	b := &mqttBroker{scale: newScale(t), address: fmt.Sprint("127.0.0.1:", port)}
	conf := filepath.Join(b.dir, "mosquitto.conf")
	if err := os.WriteFile(conf, fmt.Appendf(nil, "listener %d 127.0.0.1\nallow_anonymous true\nuser root\npersistence true\npersistence_location %s/\n"+
		"max_queued_messages 0\nmax_inflight_messages 100\nlog_type information\n", port, b.dir), 0o600); err != nil {
		t.Fatal(err)
	}
	b.run = func(...string) {
		cmd, running := exec.Command("mosquitto", "-c", conf), make(chan struct{})
		cmd.Stderr = proc.EachLine(func(line string) { // no polling, because the start is timed
			if strings.HasSuffix(line, " running") {
				close(running)
			}
		})
		b.broker = &brokertest.Broker{Process: brokertest.StartProcess(t, cmd)}
		select {
		case <-running:
		case <-b.broker.Exited:
		}
	}
	return b
}

// sideBySide runs measure and prints a row for each value. At full size it
// reports the median of three rounds, alternating with Mosquitto.
func sideBySide(t *testing.T, measure func(*mqttBroker) []float64, rows ...string) {
	brokers, rounds := []func(*testing.T) *mqttBroker{millraceForMQTT}, max(scaled(3), 1)
	if _, err := exec.LookPath("mosquitto"); err == nil && *scaleFull {
		brokers = append(brokers, mosquitto)
	}
	values := make([][2][]float64, len(rows))
	for i := range rounds * len(brokers) {
		who := i % len(brokers)
		t.Run("", func(t *testing.T) {
			for row, value := range measure(brokers[who](t)) {
				values[row][who] = append(values[row][who], value)
			}
		})
	}
	for i, row := range rows {
		cells := []string{row, "", ""}
		for who, all := range values[i] {
			slices.Sort(all)
			if len(all) > 0 {
				cells[1+who] = fmt.Sprintf("%.1f", all[len(all)/2])
			}
		}
		record(t, "row", cells...)
	}
}

// device connects a client. If stays is set, the client has a persistent
// session with a subscription. present reports whether the session already
// existed.
func (b *mqttBroker) device(n int, stays bool) (conn net.Conn, present bool) {
	c, err := mqtttest.Dial(b.address, mqtt.V311, 0)
	if err != nil {
		b.t.Error(err)
		runtime.Goexit()
	}
	_ = c.Socket.(*net.TCPConn).SetLinger(0) // so that its port is free at once
	id := fmt.Sprint("device-", n)
	packets := mqtttest.ConnectPacket(c.Version, id, func(p *mqtt.Connect) { p.Clean = !stays })
	if stays {
		packets = append(packets, c.SubscribePacket(mqtttest.Filter("to/"+id, 1))...)
	}
	_ = c.Write(packets)
	answer, err := c.Read()
	if err == nil && stays {
		_, err = c.Read() // SUBACK
	}
	ack, malformed := mqtt.ParseConnack(answer, c.Version)
	if err = errors.Join(err, malformed); err != nil || ack.Code != mqtt.Success {
		b.t.Errorf("%s: %v, %v", id, ack.Code, err)
	}
	return c.Socket, ack.SessionPresent
}

// settled returns the broker's memory in KiB after it has been idle for a
// while.
func (b *mqttBroker) settled() float64 {
	brokertest.LetRealTimePass(time.Duration(scaled(8000)) * time.Millisecond)
	return float64(b.memory().anon) * 1024
}

func TestScaleOfMQTTConnections(t *testing.T) {
	few, many := scaled(2000), scaled(15_000)
	sideBySide(t, func(b *mqttBroker) []float64 {
		b.run()
		var before float64
		for i := range many {
			if i == few {
				before = b.settled()
			}
			conn, _ := b.device(i, false)
			b.t.Cleanup(func() { conn.Close() })
		}
		return []float64{(b.settled() - before) / float64(many-few)}
	}, "memory per idle connection (slope from 2,000 to 15,000), KiB")
}

func TestScaleOfMQTTSessions(t *testing.T) {
	const together = 100
	n := scaled(100_000)
	sideBySide(t, func(b *mqttBroker) []float64 {
		b.run()
		before := float64(b.memory().anon) * 1024
		var devices sync.WaitGroup
		for first := range together {
			devices.Go(func() {
				for i := first; i < n; i += together {
					conn, _ := b.device(i, true)
					_, _ = conn.Write(mqtt.AppendDisconnect(nil, mqtt.V311, &mqtt.Disconnect{}))
					_, _ = io.Copy(io.Discard, conn)
					conn.Close()
				}
			})
		}
		devices.Wait()
		b.stop()
		began := time.Now()
		b.run()
		conn, present := b.device(n-1, true)
		took := time.Since(began)
		conn.Close()
		if !present {
			b.t.Error("the last session is gone")
		}
		return []float64{took.Seconds(), (b.settled() - before) / float64(n)}
	}, "startup with 100,000 persistent sessions, until one resumes, s", "memory per offline session with one subscription, KiB")
}

func TestScaleOfMQTTMessages(t *testing.T) {
	for _, w := range []struct {
		row, sync, flags string
		messages         int
	}{
		{"QoS 1, 4 to 4, Millrace with fdatasync, thousand messages/s", "disk", "--qos 1 --producers 4 --queues 4 --window 100", 200_000},
		{"QoS 0, 1 to 1,000, thousand deliveries/s", "disk", fmt.Sprint("--consumers ", scaled(1000)), 1000},
		{"QoS 0 at 100,000 a second", "disk", "--rate 100000", 200_000},
		{"QoS 1 at 50,000 a second, `--sync os`", "os", "--qos 1 --window 100 --rate 50000", 100_000},
		{"QoS 0 at 20,000 a second", "disk", "--rate 20000", 60_000},
		{"QoS 1 at 20,000 a second, `--sync os`", "os", "--qos 1 --window 100 --rate 20000", 60_000},
	} {
		rows, paced := []string{w.row}, strings.Contains(w.flags, "--rate")
		if paced { // a broker can trade latency for CPU time by batching, so report both
			rows = []string{w.row + ", CPU per message, µs", "… end to end, p50, µs"}
		}
		sideBySide(t, func(b *mqttBroker) []float64 {
			b.run("--sync", w.sync)
			r := b.bench("--protocol mqtt --url mqtt://%s --server-pid %d --size 100 --messages %d %s", b.address, b.broker.PID(), scaled(w.messages), w.flags)
			switch {
			case b.t.Failed():
				return nil
			case !paced:
				return []float64{r.DeliverRate() / 1000}
			case r.EndToEnd == nil:
				return []float64{r.PerMessage(r.Broker.CPU)}
			}
			return []float64{r.PerMessage(r.Broker.CPU), float64(r.EndToEnd.P50.Microseconds())}
		}, rows...)
	}
}
