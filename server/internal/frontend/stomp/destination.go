package stomp

import (
	"fmt"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The kinds of destinations, by their prefixes.
const (
	toQueue         = "/queue"     // declared if it is missing
	toExistingQueue = "/amq/queue" // never declared
	toReplyQueue    = "/reply-queue"
	toTempQueue     = "/temp-queue" // only in reply-to
	toTopic         = "/topic"
	toExchange      = "/exchange"
)

var kinds = []string{toQueue, toTopic, toExchange, toExistingQueue, toReplyQueue, toTempQueue}

// destination is where a frame sends or subscribes. A queue is a key of the default exchange.
type destination struct{ kind, exchange, key string }

// kindOf returns the kind of a destination with a prefix, or "".
func kindOf(text string) string {
	for _, kind := range kinds {
		if rest, ok := strings.CutPrefix(text, kind); ok && (rest == "" || rest[0] == '/') {
			return kind
		}
	}
	return ""
}

// destination reads the destination of the current frame.
func (c *conn) destination() (d destination, err error) {
	text := c.frame.Text("destination")
	if text == "" {
		return d, mistake("Missing destination", "%q must include a 'destination' header\n", c.frame.Command)
	}
	if !strings.Contains(text, "/") {
		text = toQueue + "/" + text
	}
	if d.kind = kindOf(text); d.kind == "" {
		return d, mistake("Unknown destination", "'%.300s' is not a valid destination.\nValid destination types are: %s.\n", text, strings.Join(kinds, ", "))
	}
	rest := text[len(d.kind):]
	name, key, hasKey := strings.Cut(strings.TrimPrefix(rest, "/"), "/")
	switch d.key = unescape(name); d.kind {
	case toExchange:
		d.exchange, d.key, hasKey = d.key, unescape(key), strings.Contains(key, "/")
	case toTopic:
		d.exchange = c.cfg.TopicExchange
	case toReplyQueue: // the name is that in a reply-to, as it was
		d.key, hasKey = strings.TrimPrefix(rest, "/"), false
	}
	if name == "" || hasKey || d.kind == toTempQueue || !isName(d.exchange) || !isName(d.key) {
		return d, mistake("Invalid destination", "'%.300s' is not a valid %s destination\n", rest, d.kind[1:])
	}
	return d, nil
}

func isName(text string) bool { return len(text) <= math.MaxUint8 && utf8.ValidString(text) }

// unescape decodes only the slash, as RabbitMQ does. Applications put URL-encoded text into their names.
func unescape(name string) string { return strings.ReplaceAll(name, "%2F", "/") }

// appendDestination appends the destination to which a message was sent.
func (c *conn) appendDestination(dst []byte, keys amqp.Keys) []byte {
	switch exchange, key := keys.Split(); {
	case len(exchange) == 0:
		return appendPart(append(dst, toQueue...), key)
	case string(exchange) == c.cfg.TopicExchange:
		return appendPart(append(dst, toTopic...), key)
	case len(key) == 0:
		return appendPart(append(dst, toExchange...), exchange)
	default:
		return appendPart(appendPart(append(dst, toExchange...), exchange), key)
	}
}

func appendPart(dst, name []byte) []byte {
	dst = append(dst, '/')
	for _, b := range name {
		if b == '/' || b == '%' || b < ' ' || b >= utf8.RuneSelf {
			dst = fmt.Appendf(dst, "%%%02X", b)
		} else {
			dst = append(dst, b)
		}
	}
	return dst
}
