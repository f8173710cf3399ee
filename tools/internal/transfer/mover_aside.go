package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/republish"
)

// maxHeld limits the messages that a command passes over by leaving them unacked. It is below a move's prefetch.
const maxHeld = batchSize

// inOneLine joins the errors that are not nil, as a command's failure takes one line. It names only the first few.
func inOneLine(errs ...error) (joined error) {
	const named = 10
	errs = slices.DeleteFunc(slices.Clone(errs), func(err error) bool { return err == nil })
	for i, err := range errs {
		switch {
		case i == 0:
			joined = err
		case i < named || i == len(errs)-1: // the last may have stopped the command
			joined = fmt.Errorf("%w; %w", joined, err)
		case i == named:
			joined = fmt.Errorf("%w; %d more", joined, len(errs)-named-1)
		}
	}
	return joined
}

// refusals is the messages that the target of a move will not take. Each is set aside in another queue of the source. If that is impossible, or
// another login would do, it is held: it stays unacked, and returns to its queue when the move ends.
type refusals struct {
	first    error          // names a message and its cause
	setAside map[string]int // by the queue that has them now
	staying  int            // those that are held

	mu   sync.Mutex // the sending goroutine changes held, and the others read it
	held []uint64   // delivery tags, ascending; also those of full queues
}

func (r *refusals) heldTags() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.held
}

func (r *refusals) hold(tag uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.held = append(r.held, tag)
}

// err says where the messages are, or is nil if there are none. The move must have ended.
func (r *refusals) err() error {
	all := []error{r.first}
	for _, queue := range slices.Sorted(maps.Keys(r.setAside)) {
		all = append(all, fmt.Errorf("%s set aside in the source's queue %s (see 'millrace help move')",
			units.Count(r.setAside[queue], "message"), display.Name(queue)))
	}
	if r.staying > 0 {
		all = append(all, fmt.Errorf("%s left at the source, with any later ones of the same message group; fix the cause, and run the command again",
			units.Count(r.staying, "refused message")))
	}
	return inOneLine(all...)
}

// passOver takes a refused message out of the way. The source may then be told to ack it.
func (m *mover) passOver(ctx context.Context, u unacked, cause error) error {
	r, refused := &m.refusals, u.message
	name := fmt.Sprintf("%s in queue %q", client.Describe([]byte(refused.Key), refused.Header), refused.Queues[0])
	closed, isClosed := errors.AsType[*client.Closed](cause)
	if needsLogin := isClosed && refusal.NamesAnyUserID(closed.Text); !needsLogin && !aside.IsQueue(refused.Queues[0]) {
		if isClosed {
			cause = errors.New(closed.Text)
		}
		queue := aside.MoveQueue(refused.Queues[0])
		err := m.copyAside(ctx, queue, refused, cause)
		if err == nil {
			m.reportRefusal(fmt.Errorf("%s is set aside: %w", name, cause))
			r.setAside[queue]++
			return nil
		}
		cause = fmt.Errorf("%w; it cannot be set aside: %w", cause, err)
	}
	if r.staying == maxHeld {
		return fmt.Errorf("stopped at %s: %w", name, cause)
	}
	m.reportRefusal(fmt.Errorf("%s stays there: %w", name, cause))
	r.staying++
	r.hold(u.delivery)
	return nil
}

func (m *mover) reportRefusal(err error) {
	if m.refusals.first = cmp.Or(m.refusals.first, err); m.follow {
		display.Warn(m.command, "%v", err)
	}
}

// copyAside returns nil once the source has confirmed the copy.
func (m *mover) copyAside(ctx context.Context, queue string, refused *archive.Message, cause error) error {
	header, err := aside.Note{Cause: cause.Error(), Queue: refused.Queues[0], Key: refused.Key}.AppendTo(nil, refused.Header)
	if err != nil {
		return err
	}
	copied := *refused
	copied.Header, copied.Key = header, queue
	ctx, hangUp := context.WithTimeout(ctx, client.CallTimeout) // the source may block publishers until the move has drained it
	defer hangUp()
	sender, err := republish.Open(ctx, republish.Config{
		Address: m.from, Product: product, Route: republish.Route{Queue: queue}, Declare: true,
		Known: func(string) (archive.Declaration, bool) {
			return archive.Declaration{Arguments: aside.Arguments().Raw()}, true
		},
	})
	if err != nil {
		return err
	}
	if err = sender.Send(ctx, &copied); err == nil {
		err = sender.Confirm(ctx)
	}
	_, _ = sender.Finish(ctx) // the confirm alone decides
	return err
}
