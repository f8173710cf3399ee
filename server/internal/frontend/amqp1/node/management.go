package node

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/wal"
)

// maxRequestBody limits the body of a management request, which takes many times its size in memory once it is decoded.
const maxRequestBody = 256 << 10

// request is a request to the management node (A1-MGMT-02).
type request struct {
	name  string // the variable segment of the path, still percent-encoded
	query string
	body  any
}

// handler serves one method of one path. The body of a response is a value for [wire.Append].
type handler func(*Client, *request) (status int, body any, err error)

// paths holds the handlers by path and method. A star stands for a name.
var paths = map[string]map[string]handler{
	"/queues/*":          {"GET": (*Client).getQueue, "PUT": (*Client).putQueue, "DELETE": (*Client).deleteQueue},
	"/queues/*/messages": {"DELETE": (*Client).purgeQueue},
	"/exchanges/*":       {"PUT": (*Client).putExchange, "DELETE": (*Client).deleteExchange},
	"/bindings":          {"GET": (*Client).getBindings, "POST": (*Client).bind},
	"/bindings/*":        {"DELETE": (*Client).unbind},
	"/auth/tokens":       {"PUT": (*Client).putToken},
}

// failure is a request that was refused with a certain status.
type failure struct {
	status int
	text   string
}

func (f *failure) Error() string { return f.text }

func failf(status int, format string, args ...any) error {
	return &failure{status, fmt.Sprintf(format, args...)}
}

// Manage serves a request to the management node and returns the encoded response. A refused request has a response too, so an error must
// end the connection. A change is safe before its response is returned, as for a declaration in AMQP 0-9-1.
func (c *Client) Manage(s *wire.Sections) (response []byte, err error) {
	var asked wire.Properties
	var status int
	var body any
	if err = asked.Decode(s.Properties); err == nil {
		status, body, err = c.serve(&asked, s)
	} else {
		err = failf(400, "%v", err)
	}
	if err != nil {
		f := failureOf(err)
		if f == nil {
			return nil, err
		}
		status, body = f.status, oneLine(f.text) // never a map, which RabbitMQ's Go client takes for success (A1-MGMT-04)
	}
	answer := wire.Properties{wire.Subject: wire.Encode(strconv.Itoa(status)), wire.CorrelationID: asked[wire.MessageID]}
	response = answer.Append(nil)
	response = wire.Append(wire.AppendDescriptor(response, wire.CodeApplicationProperties), wire.Map{{Key: "http:response", Value: "1.1"}})
	return wire.Append(wire.AppendDescriptor(response, wire.CodeValue), body), nil
}

func (c *Client) serve(p *wire.Properties, s *wire.Sections) (status int, body any, err error) {
	to, hasTo := p[wire.To].Text()
	method, hasMethod := p[wire.Subject].Text()
	if !hasTo || !hasMethod {
		return 0, nil, failf(400, "a request needs a path in 'to' and a method in 'subject'")
	}
	path, query, _ := strings.Cut(string(to), "?")
	r := request{query: query}
	methods := paths[path]
	if segments := strings.SplitN(path, "/", 4); len(segments) > 2 && segments[1] != "auth" {
		r.name, segments[2] = segments[2], "*"
		methods = paths[strings.Join(segments, "/")]
	}
	switch {
	case methods == nil:
		return 0, nil, failf(404, "unknown path '%s'; there are /queues/:queue, /exchanges/:exchange, /bindings and /auth/tokens", excerpt(path))
	case methods[string(method)] == nil:
		return 0, nil, failf(405, "method '%s' is not allowed for '%s'; use %s",
			excerpt(string(method)), excerpt(path), strings.Join(slices.Sorted(maps.Keys(methods)), " or "))
	case len(s.Body) > maxRequestBody:
		return 0, nil, failf(400, "the body of a request must not be larger than %d bytes", maxRequestBody)
	case s.BodyCount > 0 && s.BodyCode != wire.CodeValue:
		return 0, nil, failf(400, "the body of a request must be an amqp-value section")
	}
	if r.body, err = wire.Value(s.Body).Content().Decode(); err != nil {
		return 0, nil, failf(400, "%v", err)
	}
	return methods[string(method)](c, &r)
}

// failureOf returns the response to an error, or nil if the error ends the connection.
func failureOf(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	if errors.Is(err, wal.ErrFull) {
		return &failure{503, refusal.DiskFullText}
	}
	switch why, ok := errors.AsType[*refusal.Error](err); {
	case !ok:
		return nil
	case why.Limit, why.Cause == refusal.Forbidden:
		return &failure{403, why.Text}
	case why.Cause == refusal.NotFound:
		return &failure{404, why.Text}
	case why.Cause == refusal.Precondition:
		return &failure{409, why.Text}
	case why.Cause == refusal.Gone, why.Cause == refusal.NotAllowed, why.Cause == refusal.Broken:
		return nil
	default:
		return &failure{400, why.Text}
	}
}

// putToken renews the login. A token that is refused ends the connection (A1-MGMT-14).
func (c *Client) putToken(r *request) (int, any, error) {
	token, ok := r.body.([]byte)
	if !ok {
		return 0, nil, failf(400, "the body must be the new token, as a binary")
	}
	return 204, nil, c.conn.Rights.Renew(string(token))
}
