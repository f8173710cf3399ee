package e2e_test

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// scaled returns n at full size, and otherwise a thousandth of n.
func scaled(n int) int {
	if *scaleFull {
		return n
	}
	return n / 1000
}

var figuresFile = flag.String("figures", "", "existing file to which the tests append their figures as JSON, for benchmarks/figures")

// record logs a "row" of a table or a "missed" goal, and appends it to the file of -figures.
func record(t *testing.T, kind string, cells ...string) {
	t.Log(kind, cells)
	if *figuresFile != "" {
		file, err := os.OpenFile(*figuresFile, os.O_WRONLY|os.O_APPEND, 0)
		check(t, err)
		check(t, errors.Join(json.NewEncoder(file).Encode(map[string][]string{kind: cells}), file.Close()))
	}
}

// missed fails the test, except with -figures: a slow result is still a result.
func missed(t *testing.T, format string, values ...any) {
	record(t, "missed", fmt.Sprintf(format, values...))
	if *figuresFile == "" {
		t.Fail()
	}
}

// figure records a row with one result.
func (s *scale) figure(what, format string, values ...any) {
	record(s.t, "row", what, fmt.Sprintf(format, values...))
}

// bench runs a load against the broker.
func (s *scale) bench(flags string, values ...any) load.Result {
	args := append([]string{"bench", "--url", strings.TrimSuffix(s.broker.URL, "/"), "--json"}, strings.Fields(fmt.Sprintf(flags, values...))...)
	out, err := exec.Command(brokertest.Binary(s.t), args...).Output()
	var report struct{ Results []load.Result }
	if err := errors.Join(err, json.Unmarshal(out, &report)); err != nil || len(report.Results) != 1 {
		s.t.Errorf("%q: %v\n%s", args, err, out)
		return load.Result{}
	}
	return report.Results[0]
}

// deliveries runs a load that must deliver n messages, and reports its rate.
func (s *scale) deliveries(what string, n int, flags string) {
	r := s.bench("--messages %d %s", n, flags)
	if int(r.Delivered) < n {
		s.t.Errorf("%s: %d of %d messages", what, r.Delivered, n)
	}
	s.figure(what, "%.2f million a second, %v", float64(r.Delivered)/r.Elapsed.Seconds()/1e6, s.memory().anon)
	s.goal(what+", MiB", float64(s.memory().anon), 200)
}

func TestScaleOfAStream(t *testing.T) {
	s, n := newScale(t), scaled(200_000)
	s.start()
	s.bench("--publish-only --queue-name s --queue-arg x-queue-type=stream --persistent --window 1000 --messages %d", n)
	records := func() string { return brokertest.Run(t, "log", "tail", "-n", "1", "--json", "--data", s.dir).Stdout }
	brokertest.Eventually(t, "the end of the stream is logged", func() bool { return containsAll(records(), fmt.Sprintf(`"end_offset":%d,`, n)) })
	before := records()
	for _, consumers := range []int{1, 50, 100} {
		s.deliveries(fmt.Sprintf("stream of 1 KiB, consumers: %d", consumers), min(consumers, 25)*n,
			fmt.Sprint("--yes --consume-only --queue-name s --consumer-arg x-stream-offset=first --consumers ", consumers))
	}
	if after := records(); after != before {
		t.Errorf("consumers of a stream wrote to the log: %.200s", after)
	}
}

func TestScaleOfAReplay(t *testing.T) {
	s, n := newScale(t), scaled(10_000_000)
	s.start("--retain-bytes", "4GiB")
	const messages = "--size 100 --persistent --window 1000"
	s.deliveries("classic queue, live, 100 B", n/5, messages)
	s.bench("--publish-only --queue-name q --messages %d %s", n, messages)
	s.deliveries(fmt.Sprintf("replay of %d such messages", n), n, "--yes --consume-only --queue-name q --auto-ack --consumer-arg x-replay-from=first")
	s.deliveries("browsing them", n, "--yes --consume-only --queue-name q --auto-ack --consumer-arg x-browse=true")
	s.broker.Connect(t).WantReady("q", n)
}

func TestScaleOfRestores(t *testing.T) {
	s, n := newScale(t), scaled(1_500_000)
	s.start("--retain-bytes", "4GiB")
	c := s.broker.Connect(t)
	for range n {
		c.Must(c.Publish("amq.fanout", "", false, false, stored("m")))
	}
	q, other := c.Declare("q", brokertest.QueueSpec{Durable: true}), c.Declare("other", brokertest.QueueSpec{Args: amqp.Table{"x-backfill-from": "first"}})
	measure := func(what, queue string, restore func()) {
		start := time.Now()
		restore()
		s.figure(fmt.Sprintf("%s of %d messages", what, n), "%v, %v", time.Since(start).Round(time.Millisecond), s.memory().anon)
		s.goal(what+", MiB", float64(s.memory().anon), 200)
		c.WantReady(queue, n)
	}
	measure("rescue", q, func() { c.Bind(q, "", "amq.fanout", amqp.Table{"x-rescue": true}) })
	measure("backfill", other, func() { c.Bind(other, "", "amq.fanout", nil) })
	wantDone(t, s.broker, "queue purge q")
	measure("undo", q, func() { wantDone(t, s.broker, "undo --queue q --yes") })
}

var coldBytes = flag.Int("scale.cold", 10e9, "bytes of the backlog that is drained from disk, at full size")

func TestScaleOfAColdDrain(t *testing.T) {
	s, n := newScale(t), scaled(*coldBytes)>>10
	s.start()
	s.bench("--publish-only --queue-name cold --persistent --window 1000 --messages %d", n)
	s.stop()
	s.forget()
	s.start()
	paced := func(what string, messages int) { // a publisher counts as light after a second
		if r := s.bench("--workload W9 --rate 2000 --warm-up 2s --messages %d", max(messages, 100)); !t.Failed() {
			s.figure(what, "p50 %v, p99 %v end to end; p99 %v to the confirm", r.EndToEnd.P50.Round(time.Microsecond),
				r.EndToEnd.P99.Round(time.Microsecond), r.Confirm.P99.Round(time.Microsecond))
		}
	}
	paced("2,000 persistent messages a second, alone", n/200)
	var drain sync.WaitGroup
	drain.Go(func() {
		s.deliveries(fmt.Sprintf("drain of %d MB from disk meanwhile", n<<10/1e6), n, "--yes --consume-only --queue-name cold")
	})
	paced("the same during a drain from disk", n/(50*runtime.GOMAXPROCS(0))) // lasts about as long as the drain
	drain.Wait()
}

// TestScaleOfALongRunInLittleMemory runs W3 for five minutes in a control group of 512 MiB. The rate must stay within 20% of its mean.
func TestScaleOfALongRunInLittleMemory(t *testing.T) {
	s, parts, part := newScale(t), 1, 1 // seconds
	if *scaleFull {
		parts, part = 10, 30
	}
	s.broker = brokertest.StartConfined(t, 512<<20, s.dir, "--segment-size", "64MiB")
	lines := filepath.Join(t.TempDir(), "seconds.csv")
	r := s.bench("--workload W3 --messages 0 --duration %ds --csv %s", parts*part, lines)
	if r.Published == 0 || r.Delivered != r.Published {
		t.Fatalf("%d messages delivered of %d", r.Delivered, r.Published)
	}
	text, err := os.ReadFile(lines)
	if err != nil {
		t.Fatal(err)
	}
	rows, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	rates, column := make([]float64, parts), slices.Index(rows[0], "confirmed_per_s")
	for i, row := range rows[1:min(len(rows), 1+parts*part)] {
		rate, _ := strconv.ParseFloat(row[column], 64)
		rates[i/part] += rate / float64(part)
	}
	mean, least, most := float64(r.Published)/r.PublishTime.Seconds(), slices.Min(rates), slices.Max(rates)
	s.figure(fmt.Sprintf("W3 for %d s in 512 MiB", parts*part), "%.0f thousand a second; %.0f to %.0f thousand over %d s; %v",
		mean/1e3, least/1e3, most/1e3, part, s.memory().anon)
	s.goal("largest deviation from the mean rate, %", 100*max(mean-least, most-mean)/mean, 20)
}
