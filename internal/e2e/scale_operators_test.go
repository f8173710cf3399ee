package e2e_test

import (
	"flag"
	"net/http"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var operatorsRounds = flag.Int("operators.rounds", 16, "pairs of rounds, of 5 s each")

// BenchmarkOperatorsWhoLook runs W3 beside
// 10,000 queues and 1,000 connections, with and without an operator who polls
// the overview every 5 s. CPU time per message may rise by 3%, and the first
// page of queues must load within 50 ms at p99.
func BenchmarkOperatorsWhoLook(t *testing.B) {
	b, api := startManaged(t)
	declareIdle(t, api, 10_000)
	for range 1000 {
		conn, err := amqp.Dial(b.URL)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	round := func(looks bool) (perMessage float64) {
		done, ended := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(ended)
			every := time.NewTicker(5 * time.Second)
			defer every.Stop()
			for looks {
				apitest.Guest.Must(t, http.MethodGet, api+"/api/overview", nil)
				select {
				case <-done:
					return
				case <-every.C:
				}
			}
		}()
		perMessage = cpuPerMessage(t, b)
		close(done)
		<-ended
		return perMessage
	}
	ratios := inTurns(*operatorsRounds, round)
	median := ratios[len(ratios)/2]
	var pages []time.Duration
	busy, over := make(chan struct{}), false
	go func() {
		defer close(busy)
		brokertest.Run(t, "bench", "--workload", "W3", "--duration", "15s", "--url", b.URL)
	}()
	for !over {
		start := time.Now()
		apitest.Guest.Must(t, http.MethodGet, api+"/api/queues?page=1", nil)
		pages = append(pages, time.Since(start))
		select {
		case <-busy:
			over = true
		case <-time.After(50 * time.Millisecond):
		}
	}
	slices.Sort(pages)
	p99 := pages[len(pages)*99/100]
	t.Logf("CPU a message with an operator who looks: %.3f of that without, median of %d pairs (%.3f to %.3f); first page of %d: p50 %v, p99 %v",
		median, len(ratios), ratios[0], ratios[len(ratios)-1], len(pages), pages[len(pages)/2], p99)
	if median > 1.03 {
		t.Errorf("CPU a message rises by %.1f %%", 100*(median-1))
	}
	if p99 > 50*time.Millisecond {
		t.Errorf("the first page of the queues takes %v", p99)
	}
}
