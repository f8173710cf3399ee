package e2e_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestScaleOfTriage(t *testing.T) {
	s, n := newScale(t), scaled(1_000_000)
	s.start()
	c := s.broker.Connect(t)
	s.broker.Operate(t, "queue", "declare", "dead")
	s.broker.Operate(t, "queue", "declare", "work")
	for i := range n {
		m := brokertest.Persistent(strings.Repeat("x", 200))
		m.Headers = amqp.Table{"error": int32(i % 4), "x-death": []any{amqp.Table{"queue": "work", "reason": "rejected"}}}
		c.Must(c.Publish("", "dead", false, false, m))
	}
	c.WantReady("dead", n)
	c.ConfirmMode()
	other := c.Queue("other", brokertest.QueueSpec{Durable: true})
	for _, step := range []struct{ line, want string }{
		{"queue messages dead -n 20", "record "},
		{"queue groups dead --header error --json", fmt.Sprintf(`"matched":%d,`, n)},
		{"queue retry dead --header error --value 1 --yes --json", fmt.Sprintf(`"done":%d,`, n/4)},
		{"queue discard dead --yes --json", fmt.Sprintf(`"done":%d,`, n-n/4)},
		{"undo --queue dead --yes --json", fmt.Sprintf(`"messages":%d,`, n-n/4)},
	} {
		began, out := time.Now(), make(chan string, 1)
		go func() { out <- brokertest.Run(t, append(strings.Fields(step.line), "--data", s.broker.Dir)...).Stdout }()
		var confirms []time.Duration
		for len(confirms) == 0 || len(out) == 0 && !t.Failed() {
			sent := time.Now()
			c.SendConfirmed("", other, brokertest.Persistent("x"))
			confirms = append(confirms, time.Since(sent))
		}
		if t.Failed() {
			return
		}
		if got := <-out; !strings.Contains(got, step.want) {
			t.Fatalf("%s: %s", step.line, got)
		}
		slices.Sort(confirms)
		p99 := confirms[len(confirms)*99/100]
		ms := func(d time.Duration) string { return fmt.Sprintf("%.1f", d.Seconds()*1000) }
		record(t, "row", "`"+step.line+"`", fmt.Sprintf("%.2f", time.Since(began).Seconds()), ms(p99), ms(slices.Max(confirms)))
		s.goal(step.line+": confirm p99, ms", p99.Seconds()*1000, 15)
	}
}
