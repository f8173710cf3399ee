package node

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net/url"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

// bind creates a binding (A1-MGMT-17).
func (c *Client) bind(r *request) (int, any, error) {
	var source, toQueue, toExchange *string
	var key string
	var arguments amqp.Table
	err := r.read(fields{"source": &source, "destination_queue": &toQueue, "destination_exchange": &toExchange, "binding_key": &key, "arguments": &arguments})
	if err != nil {
		return 0, nil, err
	}
	b, err := newBinding(source, toQueue, toExchange, key, "the body needs 'source', and either 'destination_queue' or 'destination_exchange'")
	if err != nil {
		return 0, nil, err
	}
	if b.DestinationKind == router.ToQueue {
		err = c.conn.BindQueue(b.Source, b.Destination, b.Key, arguments)
	} else {
		err = c.conn.BindExchange(b.Source, b.Destination, b.Key, arguments)
	}
	if why, ok := errors.AsType[*refusal.Error](err); ok && !why.Limit && (why.Cause == refusal.NotFound || why.Cause == refusal.Precondition) {
		err = failf(400, "%s", why.Text)
	}
	return 204, nil, err
}

// newBinding checks the parts of a binding, of which nil ones are absent. usage is the error's text if the wrong ones are.
func newBinding(source, toQueue, toExchange *string, key, usage string) (router.Binding, error) {
	if source == nil || (toQueue == nil) == (toExchange == nil) {
		return router.Binding{}, failf(400, "%s", usage)
	}
	b := router.Binding{Source: *source, Destination: *cmp.Or(toQueue, toExchange), Key: key}
	if toExchange != nil {
		b.DestinationKind = router.ToExchange
	}
	err := checkKey(key)
	for _, name := range []string{b.Source, b.Destination} {
		if name != "" { // package topology refuses the default exchange
			err = cmp.Or(err, checkName(name))
		}
	}
	if err != nil {
		return b, failf(400, "bad binding: %v", err)
	}
	return b, nil
}

// parseBinding parses parameters such as src=x&dstq=q&key=k. It returns the value of args as hash.
func parseBinding(text, separator string, unescape func(string) (string, error), usage string) (b router.Binding, hash *string, err error) {
	var source, toQueue, toExchange, key *string
	known := map[string]**string{"src": &source, "dstq": &toQueue, "dste": &toExchange, "key": &key, "args": &hash}
	for parameter := range strings.SplitSeq(text, separator) {
		name, escaped, _ := strings.Cut(parameter, "=")
		value, err := unescape(escaped)
		if err != nil || known[name] == nil || *known[name] != nil {
			return b, nil, failf(400, "%s", usage)
		}
		*known[name] = &value
	}
	if key == nil {
		return b, nil, failf(400, "%s", usage)
	}
	b, err = newBinding(source, toQueue, toExchange, *key, usage)
	return b, hash, err
}

// getBindings lists the bindings that differ only in their arguments (A1-MGMT-18). It needs some permission for both ends.
func (c *Client) getBindings(r *request) (int, any, error) {
	like, _, err := parseBinding(r.query, "&", url.QueryUnescape, "the query must be src=:exchange&dstq=:queue&key=:key, or have dste=:exchange instead of dstq")
	if err != nil {
		return 0, nil, err
	}
	destination, field, parameter := access.Queue(like.Destination), "destination_queue", "dstq"
	if like.DestinationKind == router.ToExchange {
		destination, field, parameter = access.Exchange(like.Destination), "destination_exchange", "dste"
	}
	if err := cmp.Or(c.conn.Permits.CheckAny(destination), c.conn.Permits.CheckAny(access.Exchange(like.Source))); err != nil {
		return 0, nil, err
	}
	location := "/bindings/src=" + escape(like.Source) + ";" + parameter + "=" + escape(like.Destination) + ";key=" + escape(like.Key) + ";args="
	list := wire.List{}
	for _, arguments := range c.argumentsOf(&like) {
		list = append(list, wire.Map{
			{Key: "source", Value: like.Source},
			{Key: field, Value: like.Destination},
			{Key: "binding_key", Value: like.Key},
			{Key: "arguments", Value: message.MapOf(arguments)},
			{Key: "location", Value: location + hashOf(arguments)},
		})
	}
	return 200, list, nil
}

// argumentsOf returns the arguments of each binding that has the given ends and key.
func (c *Client) argumentsOf(like *router.Binding) (all []amqp.Table) {
	between := c.vhost.BindingsBetween(like.Source, like.DestinationKind, like.Destination)
	if p := c.conn.Host.FindRemotePartition(like.Destination); p != nil && p.Binding.Source == like.Source && like.DestinationKind == router.ToQueue {
		between = append(between, p.Binding)
	}
	for _, b := range between {
		if b.Key == like.Key {
			all = append(all, b.Arguments)
		}
	}
	return all
}

// hashOf identifies a binding's arguments in its location (A1-MGMT-31).
func hashOf(arguments amqp.Table) string {
	if len(arguments) == 0 {
		return ""
	}
	sum := sha256.Sum256(arguments.Raw())
	return base64.RawURLEncoding.EncodeToString(sum[:4])
}

// unbind deletes the binding at a location, which may be missing (A1-MGMT-19).
func (c *Client) unbind(r *request) (int, any, error) {
	const usage = "the path must be /bindings/src=:exchange;dstq=:queue;key=:key;args=:hash, or have dste=:exchange instead of dstq"
	b, hash, err := parseBinding(r.name, ";", url.PathUnescape, usage)
	if err == nil && hash == nil {
		err = failf(400, usage)
	}
	if err != nil {
		return 0, nil, err
	}
	if *hash != "" {
		// If none has the hash, these arguments match no binding either. The permissions are checked all the same.
		b.Arguments = amqp.Table{topology.RandomName(): true}
		for _, arguments := range c.argumentsOf(&b) {
			if hashOf(arguments) == *hash {
				b.Arguments = arguments
			}
		}
	}
	if b.DestinationKind == router.ToQueue {
		return 204, nil, c.conn.UnbindQueue(b.Source, b.Destination, b.Key, b.Arguments)
	}
	return 204, nil, c.conn.UnbindExchange(b.Source, b.Destination, b.Key, b.Arguments)
}
