package modeltest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// playControl plays a script that must fail the conservation check.
func playControl(t *testing.T, script func(*run, *model.Host)) error {
	t.Parallel()
	return newRun(config{
		binary: binary(t), root: t.TempDir(), timeout: stepTimeout / 4, flags: wholeHistory,
		script: func(r *run) { script(r, r.m.Hosts["/"]) },
	}).play()
}

// fill declares two queues, and publishes one message to both. Its body is the name of the first.
func (r *run) fill(h *model.Host, first, second string) {
	for _, name := range []string{first, second} {
		_, err := r.channel(h).QueueDeclare(name, true, false, false, false, nil)
		r.must(err)
	}
	r.publishConfirmed(r.connection(h), &model.Message{Key: first, CC: second, Body: first, Persistent: true}, model.Outcome{Routed: true})
}

// To the check, a removal that the ledger does not know of is the broker's own. Each message also has a copy that is consumed.
func TestConservationCheckNoticesLosses(t *testing.T) {
	err := playControl(t, func(r *run, h *model.Host) {
		r.ledger.Ask(h.Name, "purged", conservation.Purge) // too early to cover the message
		for _, name := range []string{"purged", "deleted", "rejected", "acked"} {
			r.fill(h, name, "sound")
		}
		r.ledger.Confirm("unstored")
		r.fill(h, "uncopied", "uncopied")
		r.ledger.Republish("uncopied")
		ch := r.beginTransaction(h, nil)
		get := func(queue string) amqp.Delivery {
			d, _, err := ch.Get(queue, false)
			r.must(err)
			return d
		}
		for range 4 {
			d := get("sound")
			r.ledger.Consume(string(d.Body))
			r.must(d.Ack(false))
		}
		_, purgeErr := ch.QueuePurge("purged", false)
		_, deleteErr := ch.QueueDelete("deleted", false, false, false)
		r.must(errors.Join(purgeErr, deleteErr, get("rejected").Reject(false), get("acked").Ack(false), ch.TxCommit()))
		r.timeout = time.Second / 3 // the log has everything
	})
	if !errors.Is(err, conservation.ErrLost) {
		t.Fatalf("got %v, want a loss", err)
	}
	for _, want := range []string{
		"purged was purged", "deleted was deleted", "rejected was rejected", "acked has 2 acks", "unstored has disappeared", "uncopied was republished",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is missing from: %v", want, err)
		}
	}
}

// The ledger is told of a later backup than the one that is restored.
func TestConservationCheckExcusesOnlyWhatIsNewerThanTheBackup(t *testing.T) {
	err := playControl(t, func(r *run, h *model.Host) {
		r.fill(h, "saved", "sound")
		b := r.backUp()
		r.fill(h, "unsaved", "sound")
		b.mark = r.ledger.Backup()
		r.fill(h, "newer", "sound")
		r.start(r.restore(b))
		r.timeout = time.Second / 3
	})
	if !errors.Is(err, conservation.ErrLost) || !strings.Contains(err.Error(), "1 of 3\n  unsaved has disappeared") {
		t.Fatalf("got %v, want the loss of one message", err)
	}
}

func TestConservationCheckAllowsOneCopyForEachFault(t *testing.T) {
	for copies, want := range map[int]error{2: nil, 3: conservation.ErrLoop} {
		t.Run(fmt.Sprint(copies), func(t *testing.T) {
			err := playControl(t, func(r *run, h *model.Host) {
				r.ledger.Fault()
				for range copies {
					r.fill(h, "orders", "audit")
				}
			})
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}

func TestConservationCheckNoticesALoop(t *testing.T) {
	err := playControl(t, func(r *run, h *model.Host) {
		r.fill(h, "ping", "pong")
		for from, to := range map[string]string{"ping": "pong", "pong": "ping"} {
			value := object{"src-uri": "amqp://", "src-queue": from, "dest-uri": "amqp://", "dest-queue": to}
			r.call("PUT", path("parameters", "shovel", h.Name, from), object{"value": value}, nil)
		}
		r.eventually(func() string { // on a busy machine the shovels can pause for long enough to seem at rest
			r.must(r.ledger.AwaitRest(context.Background(), r.underTest()))
			return "the broker is at rest"
		})
	})
	if !errors.Is(err, conservation.ErrLoop) {
		t.Fatalf("got %v, want a loop", err)
	}
}
