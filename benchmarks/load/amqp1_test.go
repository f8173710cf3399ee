package load

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func TestAMQP1ProducersStayWithinTheBrokersCredit(t *testing.T) {
	t.Parallel()
	w := Base()
	w.AMQP1, w.Messages, w.Size, w.AutoAck = true, 10_000, Bytes(16), true // several times the credit, and no window of its own
	m := Measurement{Workload: w, Address: startServer(t, smallSegment)}
	results, err := m.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	wantComplete(t, &m, results)
}

func TestAMQP1RejectionsCountAsRefused(t *testing.T) {
	t.Parallel()
	w := Base()
	w.AMQP1, w.Mode, w.Messages, w.Window = true, ModeBacklog, 100, 20
	w.Arguments = amqp.Table{"x-max-length": 10, "x-overflow": "reject-publish"}
	m := Measurement{Workload: w, Address: startServer(t, smallSegment)}
	results, err := m.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if refused, delivered := results[0].Faults.Refused, results[1].Delivered; refused != 90 || delivered != 10 {
		t.Errorf("%d refused and %d delivered, want 90 and 10", refused, delivered)
	}
}

func TestAMQP1OutcomesMayComeInAnyOrder(t *testing.T) {
	t.Parallel()
	s := &sender1{producer: &producer{window: 10, confirms: client.NewConfirms(10)}}
	s.sent.Store(6)
	for _, step := range []struct {
		first, last uint32
		floor       uint64
	}{{3, 4, 0}, {0, 1, 2}, {5, 5, 2}, {2, 2, 6}} {
		err := s.settleRange(&amqp1.Disposition{First: step.first, Last: amqp1.Some(step.last)})
		if err != nil || s.confirms.Floor() != step.floor {
			t.Fatalf("after %d to %d: all confirmed up to %d, %v; want %d", step.first, step.last, s.confirms.Floor(), err, step.floor)
		}
	}
	if err := s.settleRange(&amqp1.Disposition{First: 2}); err == nil {
		t.Error("a second outcome for a message is accepted")
	}
}
