package jms

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// A descriptor names a described type. Fields is empty unless the type is a list with named fields.
type descriptor struct {
	code         uint64
	name, fields string
}

var descriptors = []descriptor{
	{0x10, "open", "container-id hostname max-frame-size channel-max idle-time-out outgoing-locales incoming-locales offered desired properties"},
	{0x11, "begin", "remote-channel next-outgoing-id incoming-window outgoing-window handle-max offered desired properties"},
	{0x12, "attach", "name handle receiver snd-settle-mode rcv-settle-mode source target unsettled incomplete-unsettled initial-delivery-count " +
		"max-message-size offered desired properties"},
	{0x13, "flow", "next-incoming-id incoming-window next-outgoing-id outgoing-window handle delivery-count link-credit available drain echo properties"},
	{0x14, "transfer", "handle delivery-id delivery-tag message-format settled more rcv-settle-mode state resume aborted batchable"},
	{0x15, "disposition", "receiver first last settled state batchable"},
	{0x16, "detach", "handle closed error"},
	{0x17, "end", "error"},
	{0x18, "close", "error"},
	{0x1d, "error", "condition description info"},
	{0x24, "accepted", "-"},
	{0x25, "rejected", "error"},
	{0x26, "released", "-"},
	{0x27, "modified", "delivery-failed undeliverable-here message-annotations"},
	{0x28, "source", "address durable expiry-policy timeout dynamic dynamic-node-properties distribution-mode filter default-outcome outcomes capabilities"},
	{0x29, "target", "address durable expiry-policy timeout dynamic dynamic-node-properties capabilities"},
	{0x2b, "delete-on-close", "-"},
	{0x30, "coordinator", "capabilities"},
	{0x31, "declare", "global-id"},
	{0x32, "discharge", "txn-id fail"},
	{0x33, "declared", "txn-id"},
	{0x34, "transactional-state", "txn-id outcome"},
	{0x40, "sasl-mechanisms", "mechanisms"},
	{0x41, "sasl-init", "mechanism initial-response hostname"},
	{0x44, "sasl-outcome", "code additional-data"},
	{0x70, "header", "durable priority ttl first-acquirer delivery-count"},
	{0x72, "message-annotations", ""},
	{0x73, "properties", "message-id user-id to subject reply-to correlation-id content-type content-encoding absolute-expiry-time creation-time " +
		"group-id group-sequence reply-to-group-id"},
	{0x74, "application-properties", ""},
	{0x75, "data", ""},
	{0x76, "sequence", ""},
	{0x77, "value", ""},
}

// unstable are the fields that are left out of the broker's frames.
var unstable = strings.Fields(`open.container-id open.properties begin.incoming-window begin.outgoing-window attach.max-message-size
	flow.next-incoming-id flow.incoming-window flow.next-outgoing-id flow.outgoing-window flow.available transfer.delivery-tag error.description`)

const allOutcomes = "<:amqp:accepted:list :amqp:rejected:list :amqp:released:list :amqp:modified:list>"

// Constructors
const (
	symbol8 = 0xa3
	list32  = 0xd0
	map32   = 0xd1
	array8  = 0xe0
)

// A formatter writes values in the notation that doc.go describes.
type formatter struct {
	start  int64 // of the scenario, in Unix milliseconds
	broker bool  // leave out the fields that are unstable or false
}

// values formats a frame's body: its performative and the sections of its message.
func (f formatter) values(body []byte) string {
	var texts []string
	for len(body) > 0 {
		v, rest, err := amqp1.Split(body)
		if err != nil {
			return fmt.Sprintf("undecodable(%x)", body)
		}
		texts, body = append(texts, f.value(v)), rest
	}
	return strings.Join(texts, " ")
}

func (f formatter) value(v amqp1.Value) string {
	if d, content, ok := v.Described(); ok {
		return f.described(d, content)
	}
	decoded, _ := v.Decode() // a nil result that is not null is formatted as unsupported
	switch x := decoded.(type) {
	case amqp1.List:
		return f.width(v) + "[" + strings.Join(f.items(v), " ") + "]"
	case amqp1.Map:
		var entries []string
		for pair := range slices.Chunk(f.items(v), 2) {
			entries = append(entries, strings.Join(pair, "="))
		}
		return f.width(v) + "{" + strings.Join(entries, " ") + "}"
	case amqp1.Array:
		var items []string
		for _, item := range x {
			items = append(items, f.value(amqp1.Encode(item)))
		}
		return strings.Replace("<"+strings.Join(items, " ")+">", allOutcomes, "<all outcomes>", 1)
	case string:
		return strconv.Quote(x)
	case []byte:
		return "b" + strconv.Quote(string(x))
	case amqp1.Symbol:
		return ":" + string(x)
	case bool, uint32:
		return fmt.Sprint(x)
	case int64:
		return "long(" + f.time(x) + ")"
	case amqp1.Timestamp:
		return "timestamp(" + f.time(int64(x)) + ")"
	case nil:
		if v.IsNull() {
			return "null"
		}
	default:
		return fmt.Sprintf("%s(%v)", v.Kind(), x)
	}
	return fmt.Sprintf("unsupported(%x)", []byte(v))
}

func (f formatter) items(v amqp1.Value) (texts []string) {
	items := v.Items()
	for range items.Len() {
		texts = append(texts, f.value(items.Next()))
	}
	return texts
}

func (f formatter) width(v amqp1.Value) string {
	if (v[0] == list32 || v[0] == map32) && len(v)-9 < 255 {
		return "+"
	}
	return ""
}

// time formats a number relative to the start if it is within a day of it.
func (f formatter) time(n int64) string {
	if day := 24 * time.Hour.Milliseconds(); n > f.start-day && n < f.start+day {
		return fmt.Sprintf("@%+d", n-f.start)
	}
	return strconv.FormatInt(n, 10)
}

func (f formatter) described(code, content amqp1.Value) string {
	n, _ := code.Uint()
	i := slices.IndexFunc(descriptors, func(d descriptor) bool { return d.code == n })
	if i < 0 {
		return "described(" + f.value(code) + " " + f.value(content) + ")"
	}
	d := descriptors[i]
	if d.fields == "" {
		return d.name + "(" + f.value(content) + ")"
	}
	var fields []string
	names, items := strings.Fields(d.fields), f.items(content)
	for i, item := range items {
		switch {
		case item == "null" && i < len(items)-1:
		case f.broker && (item == "null" || item == "false"):
		case f.broker && d.name == "open" && strings.Contains(item, ":amqp:connection-establishment-failed=true"):
			fields = append(fields, "properties={:amqp:connection-establishment-failed=true}")
		case f.broker && slices.Contains(unstable, d.name+"."+names[i]):
		default:
			fields = append(fields, names[i]+"="+item)
		}
	}
	return f.width(content) + d.name + "(" + strings.Join(fields, " ") + ")"
}

// encode is the inverse of formatter.values.
func encode(text string, start int64) (body []byte, err error) {
	p := &parser{rest: text, start: start}
	for p.rest != "" && p.err == nil {
		body = append(body, p.value()...)
	}
	return body, p.err
}

type parser struct {
	rest  string
	start int64
	err   error // the first one
}

func (p *parser) check(ok bool) {
	if !ok && p.err == nil {
		p.err = fmt.Errorf("syntax error before %q", p.rest)
	}
}

// skip consumes the prefix, if the text begins with it, and the spaces after it.
func (p *parser) skip(prefix string) bool {
	rest, ok := strings.CutPrefix(p.rest, prefix)
	p.rest = strings.TrimLeft(rest, " ")
	return ok
}

func (p *parser) word() string {
	word := p.rest
	if end := strings.IndexAny(word, ` =()[]{}<>"`); end >= 0 {
		word = word[:end]
	}
	p.check(word != "")
	p.skip(word)
	return word
}

func (p *parser) quoted() string {
	quoted, err := strconv.QuotedPrefix(p.rest)
	p.check(err == nil)
	p.skip(quoted)
	text, _ := strconv.Unquote(quoted)
	return text
}

// until reads values, and the equals signs of a map, up to a closing bracket.
func (p *parser) until(bracket string) (items [][]byte) {
	for p.err == nil && !p.skip(bracket) {
		items = append(items, p.value())
		p.skip("=")
	}
	return items
}

func (p *parser) value() []byte {
	wide := p.skip("+")
	switch {
	case p.skip("["):
		return compound(list32, p.until("]"), wide)
	case p.skip("{"):
		return compound(map32, p.until("}"), wide)
	case p.skip("<"):
		if p.skip("all outcomes>") {
			p.rest = allOutcomes[1:] + p.rest
		}
		return symbolArray(p.until(">"))
	case p.skip(":"):
		return amqp1.AppendSymbol(nil, p.word())
	case strings.HasPrefix(p.rest, `"`):
		return amqp1.AppendString(nil, p.quoted())
	}
	word := p.word()
	switch {
	case p.skip("("):
		return p.call(word, wide)
	case word == "b":
		return amqp1.AppendBinary(nil, p.quoted())
	case word == "null":
		return amqp1.AppendNull(nil)
	case word == "true", word == "false":
		return amqp1.AppendBool(nil, word == "true")
	}
	return number[uint32](p, word)
}

// call reads what follows "name(".
func (p *parser) call(name string, wide bool) []byte {
	if name == "described" {
		return append([]byte{0}, bytes.Join(p.until(")"), nil)...)
	}
	i := slices.IndexFunc(descriptors, func(d descriptor) bool { return d.name == name })
	if i < 0 {
		return p.typedNumber(name)
	}
	d := descriptors[i]
	head := amqp1.AppendUlong([]byte{0}, d.code)
	if d.fields == "" {
		return append(head, bytes.Join(p.until(")"), nil)...)
	}
	var items [][]byte
	for p.err == nil && !p.skip(")") {
		position := slices.Index(strings.Fields(d.fields), p.word())
		p.check(position >= len(items) && p.skip("="))
		for len(items) < position {
			items = append(items, amqp1.AppendNull(nil))
		}
		items = append(items, p.value())
	}
	return append(head, compound(list32, items, wide)...)
}

var numbers = map[string]func(*parser, string) []byte{
	"byte": number[int8], "short": number[int16], "int": number[int32], "long": number[int64], "timestamp": number[amqp1.Timestamp],
	"ubyte": number[uint8], "ushort": number[uint16], "ulong": number[uint64], "char": number[amqp1.Char],
	"float": number[float32], "double": number[float64],
}

func (p *parser) typedNumber(kind string) []byte {
	text := p.word()
	if offset, ok := strings.CutPrefix(text, "@"); ok {
		n, err := strconv.ParseInt(offset, 10, 64)
		p.check(err == nil)
		text = strconv.FormatInt(p.start+n, 10)
	}
	p.check(numbers[kind] != nil && p.skip(")"))
	if p.err != nil {
		return nil
	}
	return numbers[kind](p, text)
}

func number[T any](p *parser, text string) []byte {
	var n T
	_, err := fmt.Sscan(text, &n)
	p.check(err == nil)
	return amqp1.Encode(n)
}

// compound encodes a list or a map.
func compound(constructor byte, items [][]byte, wide bool) []byte {
	content := bytes.Join(items, nil)
	if wide {
		head := binary.BigEndian.AppendUint32([]byte{constructor}, uint32(4+len(content)))
		return append(binary.BigEndian.AppendUint32(head, uint32(len(items))), content...)
	}
	b, start := amqp1.BeginCompound(nil)
	if b = append(b, content...); constructor == map32 {
		return amqp1.EndMap(b, start, len(items)/2)
	}
	return amqp1.EndList(b, start, len(items))
}

func symbolArray(symbols [][]byte) []byte {
	b := []byte{array8, 0, byte(len(symbols)), symbol8}
	for _, symbol := range symbols {
		b = append(b, bytes.TrimPrefix(symbol, []byte{symbol8})...)
	}
	b[1] = byte(len(b) - 2)
	return b
}
