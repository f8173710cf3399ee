package streams

import (
	"cmp"

	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// request is a command that gets a response.
type request struct {
	wire.Frame
	correlation uint32
	// result has the response's fields after its code. Clients read them after a failure too, so a command first sets their zero values.
	result   []any
	answered bool
}

// maxReference limits the names of publishers, stored offsets and groups, in bytes.
const maxReference = 256

func checkReference(name string) error {
	if len(name) > maxReference {
		return refusal.Errorf(refusal.Precondition, "a name has %d bytes; the limit is %d", len(name), maxReference)
	}
	return nil
}

func (c *conn) execute(r *request) error {
	switch r.Key {
	case wire.DeclarePublisher:
		return c.declarePublisher(r)
	case wire.DeletePublisher:
		return c.deletePublisher(r)
	case wire.QuerySequence:
		return c.querySequence(r)
	case wire.Subscribe:
		return c.subscribe(r)
	case wire.Unsubscribe:
		return c.unsubscribe(r)
	case wire.QueryOffset:
		return c.queryOffset(r)
	case wire.ResolveOffset:
		return c.resolveOffset(r)
	case wire.StreamStats:
		return c.stats(r)
	case wire.Create:
		return c.create(r)
	case wire.Delete:
		return c.delete(r)
	case wire.Metadata:
		return c.metadata(r)
	case wire.CreateSuperStream:
		return c.createSuperStream(r)
	case wire.DeleteSuperStream:
		return c.Client.DeleteSuperStream(r.Text())
	case wire.Route, wire.Partitions:
		return c.partitions(r)
	case wire.CommandVersions:
		return c.exchangeVersions(r)
	case wire.SASLAuthenticate:
		return c.renew(r)
	}
	return unknownFrame(&r.Frame)
}

// respond sends the response for a command's result. It returns the errors that end the connection instead.
func (c *conn) respond(r *request, result error) error {
	result = cmp.Or(r.Err(), result)
	code, ok := codeOf(result)
	if !ok || r.answered {
		return result
	}
	if code == wire.PreconditionFailed || code == wire.AccessRefused { // the protocol has no text for the client
		c.Logger().Warn("stream command refused", "command", uint16(r.Key), "error", result)
	}
	c.send(r.Key|wire.Response, r.correlation, code, r.result)
	r.answered = true
	return nil
}

// find returns the stream that a frame names. All fields of the frame must have been read.
func (c *conn) find(f *wire.Frame, name string, o access.Operation) (broker.Stream, error) {
	if err := f.Err(); err != nil {
		return broker.Stream{}, err
	}
	return c.session.FindStream(name, o)
}

func (c *conn) exchangeVersions(r *request) error {
	for range r.Count(6, wire.MaxItems) {
		if key, _, newest := wire.Key(r.Uint16()), r.Uint16(), r.Uint16(); key == wire.Deliver {
			c.deliverV2 = newest >= 2
		}
	}
	r.result = []any{int(wire.ResolveOffset)}
	for key := wire.DeclarePublisher; key <= wire.ResolveOffset; key++ {
		r.result = append(r.result, uint16(key), uint16(1), key.MaxVersion())
	}
	return nil
}
