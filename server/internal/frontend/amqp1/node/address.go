package node

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"
)

// topicExchange routes JMS topics and the addresses /topic/k and topic://k.
const topicExchange = "amq.topic"

// maxName is the length of the longest name or routing key, in bytes.
const maxName = 255

// address is a parsed address: a queue, or an exchange with a key.
type address struct {
	queue   string
	creates bool // the queue is declared if it is missing

	exchange, key string
	bySubject     bool // each message's subject is its key
}

// IsManagement reports whether an address names the management node (A1-MGMT-01).
func IsManagement(address string) bool { return address == "/management" || address == "$management" }

// QueueAddress returns the address of a queue.
func QueueAddress(name string) string { return "/queues/" + escape(name) }

func exchangeAddress(exchange, key string) string {
	if key == "" {
		return "/exchanges/" + escape(exchange)
	}
	return "/exchanges/" + escape(exchange) + "/" + escape(key)
}

// escape percent-encodes all but the unreserved characters of RFC 3986.
func escape(name string) string { return strings.ReplaceAll(url.QueryEscape(name), "+", "%20") }

var errUnknownForm = errors.New("use /queues/:queue, /exchanges/:exchange or /exchanges/:exchange/:key")

// parseAddress parses an address of any version. topic says that a bare name is a topic, not a queue (A1-V1-10).
func parseAddress(text string, topic bool, cfg *Config) (a address, err error) {
	if name, ok := strings.CutPrefix(text, "/queues/"); ok { // slashes are part of the name (A1-ADDR-06)
		a.queue, err = unescapeName(name)
		return a, err
	}
	if rest, ok := strings.CutPrefix(text, "/exchanges/"); ok {
		return parseExchange(rest)
	}
	if cfg.NoV1Addresses || IsManagement(text) {
		return a, errUnknownForm
	}
	return parseV1(text, topic)
}

func parseExchange(text string) (a address, err error) {
	exchange, key, _ := strings.Cut(text, "/")
	if strings.Contains(key, "/") {
		return a, errors.New("write a slash in an exchange name or a key as %2F")
	}
	if a.exchange, err = unescapeName(exchange); err != nil {
		return a, err
	}
	if a.exchange == "amq.default" {
		return a, errors.New("use /queues/:queue instead of the default exchange")
	}
	a.key, err = unescapeKey(key)
	return a, err
}

// parseV1 parses the addresses of RabbitMQ 3 and ActiveMQ, and bare names (A1-V1-01 to A1-V1-07).
func parseV1(text string, topic bool) (a address, err error) {
	decode := func(part string) string { return strings.ReplaceAll(part, "%2F", "/") }
	if name, ok := strings.CutPrefix(text, "queue://"); ok {
		text, topic = name, false
	} else if key, ok := strings.CutPrefix(text, "topic://"); ok {
		text, topic = key, true
	} else if path, ok := strings.CutPrefix(text, "/"); ok {
		switch p := strings.SplitN(path, "/", 4); {
		case len(p) == 1 && p[0] == "queue":
			return address{bySubject: true}, nil
		case len(p) == 2 && (p[0] == "queue" || p[0] == "topic"):
			text, topic = p[1], p[0] == "topic"
		case len(p) == 3 && p[0] == "amq" && p[1] == "queue":
			a.queue = decode(p[2])
			return a, checkName(a.queue)
		case len(p) == 2 && p[0] == "exchange":
			a = address{exchange: decode(p[1]), bySubject: true}
			return a, checkName(a.exchange)
		case len(p) == 3 && p[0] == "exchange":
			a = address{exchange: decode(p[1]), key: decode(p[2])}
			if a.exchange != "" { // version 1 may name the default exchange
				err = checkName(a.exchange)
			}
			return a, cmp.Or(err, checkKey(a.key))
		default:
			return a, errUnknownForm
		}
	}
	if topic {
		a = address{exchange: topicExchange, key: decode(text)}
		return a, checkName(a.key)
	}
	a = address{queue: decode(text), creates: true}
	return a, checkName(a.queue)
}

// unescapeName decodes the name of a queue or an exchange (A1-ADDR-05).
func unescapeName(text string) (string, error) {
	name, err := unescapeKey(text)
	if err != nil {
		return "", err
	}
	return name, checkName(name)
}

func unescapeKey(text string) (string, error) {
	key, err := url.PathUnescape(text)
	if err != nil {
		return "", errors.New("a percent sign must be followed by two hex digits; write the sign itself as %25")
	}
	return key, checkKey(key)
}

func checkName(name string) error {
	switch {
	case name == "":
		return errors.New("a name must not be empty")
	case strings.ContainsAny(name, "\r\n"):
		return errors.New("a name must not contain a line break")
	}
	return checkKey(name)
}

func checkKey(key string) error {
	switch {
	case len(key) > maxName:
		return fmt.Errorf("a name or key must not be longer than %d bytes", maxName)
	case !utf8.ValidString(key):
		return errors.New("a name or key must be UTF-8")
	}
	return nil
}
