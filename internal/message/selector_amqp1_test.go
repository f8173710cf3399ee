package message_test

import (
	"math"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
)

// selectorCases holds expressions of each dialect that must be true.
type selectorCases struct{ native, jms, sql []string }

func (c selectorCases) check(t *testing.T, m *message.Message) {
	t.Helper()
	try := func(parse func(string) (*selector.Selector, error), texts []string) {
		t.Helper()
		for _, all := range texts {
			for text := range strings.SplitSeq(all, " AND ") {
				s, err := parse(text)
				if e := (selector.Evaluator[selector.Message]{Message: m.Content()}); err != nil || !e.Matches(s) {
					t.Errorf("%s is not true (%v)", text, err)
				}
			}
		}
	}
	try(selector.Parse, c.native)
	try(selector.ParseJMS, c.jms)
	try(selector.ParseSQL, c.sql)
}

func storedAMQP1(t *testing.T, encoded []byte) *message.Message {
	t.Helper()
	var s wire.Sections
	var m message.Message
	if err := s.Parse(encoded); err != nil {
		t.Fatal(err)
	}
	if err := new(message.AMQP1).Message(&m, &s, amqp.MakeKeys("x", "k"), "me", 9000); err != nil {
		t.Fatal(err)
	}
	return &m
}

func storedBasic(t *testing.T, p *amqp.Properties, flags segment.Flags) *message.Message {
	t.Helper()
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, 0, p))
	if err != nil {
		t.Fatal(err)
	}
	return &message.Message{Keys: amqp.MakeKeys("amq.topic", "k"), Header: header, Flags: flags}
}

var selectedUUID = wire.UUID{0: 0xab, 15: 1}

const selectedUUIDText = "ab000000-0000-0000-0000-000000000001"

func TestSelectorsSeeTheFieldsOfAMQP1(t *testing.T) {
	m := storedAMQP1(t, amqp1test.Message{
		Annotations: amqp1test.Symbols("x-opt-note", "n"),
		Properties: map[int]any{
			wire.UserID: []byte("u"), wire.To: "there", wire.Subject: "news", wire.ReplyTo: "/queues/a%20b", wire.ContentType: wire.Symbol("a/b"),
			wire.AbsoluteExpiryTime: wire.Timestamp(7001), wire.CreationTime: wire.Timestamp(1234), wire.GroupID: "g",
			wire.GroupSequence: uint32(3), wire.ReplyToGroupID: "rg",
		},
		Application: amqp1test.Strings("time", wire.Timestamp(1500), "id", selectedUUID, "letter", wire.Char('é'), "name", wire.Symbol("s"),
			"raw", []byte("ab"), "huge", uint64(math.MaxUint64), "void", nil, "x-own", int8(-1), "BCC", true, "money", wire.Decimal{1, 2, 3, 4},
			strings.Repeat("k", 300), 1.5),
		Value: "text",
	}.Encode())
	both := []string{
		"time = 1500 AND letter = 'é' AND name = 's' AND huge > 1.8E19 AND void IS NULL AND BCC AND " + strings.Repeat("k", 300) + " = 1.5",
		"id IS NOT NULL AND id <> '" + selectedUUIDText + `' AND raw <> 'ab' AND money IS NOT NULL AND "x-own" = -1`,
		"JMSType = 'news' AND JMSTimestamp = 1234 AND JMSXGroupID = 'g' AND JMSXGroupSeq = 3 AND JMSXUserID = 'u' AND JMSPriority = 4",
		"amqp.to = 'there' AND amqp.absolute_expiry_time = 7001 AND amqp.reply_to_group_id = 'rg' AND JMSMessageID IS NULL",
		`"x-amqp-1.0-origin" IS NULL AND "x-amqp-1.0-properties" IS NULL AND headers."x-amqp-1.0-shown" IS NULL`,
	}
	selectorCases{
		native: append(both, `"x-opt-note" = 'n' AND reply_to = 'a b' AND timestamp = 1`),
		jms:    append(both, `"x-opt-note" IS NULL AND "x-group-id" IS NULL AND type IS NULL AND amqp.reply_to = '/queues/a%20b'`),
		sql: []string{
			"id = 0xAB000000000000000000000000000001 AND raw = 0x6162 AND EXISTS(void) AND [x-opt-note] IS NULL AND UTC() = 9000",
			"p.user_id = 'u' AND p.to = 'there' AND p.subject = 'news' AND p.reply_to = '/queues/a%20b' AND p.content_type = 'a/b'",
			"p.absolute_expiry_time = 7001 AND p.creation_time = 1234 AND p.group_id = 'g' AND p.group_sequence = 3 AND p.reply_to_group_id = 'rg'",
		},
	}.check(t, m)

	selectorCases{jms: []string{"JMSType IS NULL"}}.check(t, storedAMQP1(t, amqp1test.Message{Value: "text"}.Encode()))
}

func TestSelectorsSeeIDsOfEveryType(t *testing.T) {
	long := "ID:" + strings.Repeat("x", 300)
	for _, c := range []struct {
		id       any
		jms, sql string
	}{
		{"ID:1", "ID:1", "'ID:1'"},
		{"plain", "ID:AMQP_NO_PREFIX:plain", "'plain'"},
		{long, long, "'" + long + "'"},
		{uint64(42), "ID:AMQP_ULONG:42", "42"},
		{selectedUUID, "ID:AMQP_UUID:" + selectedUUIDText, "0xAB000000000000000000000000000001"},
		{[]byte{0xab, 1}, "ID:AMQP_BINARY:AB01", "0xAB01"},
	} {
		jms := []string{"JMSMessageID = '" + c.jms + "' AND JMSCorrelationID IN ('" + c.jms + "') AND JMSMessageID LIKE '" + c.jms + "'"}
		selectorCases{
			native: jms,
			jms:    append(jms, "JMSMessageID LIKE 'ID:%' AND amqp.correlation_id = '"+c.jms+"' AND JMSMessageID <> '42'"),
			sql:    []string{"p.message_id = " + c.sql + " AND p.correlation_id = " + c.sql + " AND p.message_id <> '42'"},
		}.check(t, storedAMQP1(t, amqp1test.Message{Properties: map[int]any{wire.MessageID: c.id, wire.CorrelationID: c.id}}.Encode()))
	}
}

// Each expression must be true for a message of another protocol, and for the message that a consumer of AMQP 1.0 gets instead.
func TestSelectorsSeeOtherProtocolsAsTheyConvert(t *testing.T) {
	properties := amqp1test.Message{Properties: map[int]any{wire.Subject: "passed on"}}.Encode()
	for _, c := range []struct {
		m *message.Message
		selectorCases
	}{
		{storedBasic(t, &amqp.Properties{
			MessageID: "urn:uuid:" + selectedUUIDText, ReplyTo: "a b", Timestamp: 12, Type: "t", AppID: "app", Priority: 7,
			Headers: amqp.Table{
				"text": "x", "bad": "\xff", "raw": []byte("ab"), "money": amqp.Decimal{Scale: 2, Value: 5}, "time": amqp.Timestamp(3), "void": nil,
				"table": amqp.Table{}, "x-own": 1, "CC": []any{"k"}, "x-correlation-id": "\x01",
			},
		}, 0), selectorCases{
			jms: []string{
				`text = 'x' AND bad NOT LIKE '%' AND raw <> 'ab' AND money = '0.05' AND time = 3000 AND table IS NULL AND "x-own" IS NULL`,
				"CC IS NULL AND type IS NULL AND priority IS NULL AND JMSType = 't' AND JMSPriority = 7 AND JMSXGroupID = 'app'",
				"JMSMessageID = 'ID:AMQP_UUID:" + selectedUUIDText + "' AND JMSCorrelationID = 'ID:AMQP_BINARY:01'",
			},
			sql: []string{
				"bad = 0xFF AND raw = 'ab' AND EXISTS(void) AND NOT EXISTS(table) AND p.subject IS NULL AND p.reply_to = '/queues/a%20b'",
				"p.message_id = 0xAB000000000000000000000000000001 AND p.correlation_id = 0x01 AND p.creation_time = 12000 AND h.priority = 7",
			},
		}},
		{
			storedBasic(t, &amqp.Properties{Headers: amqp.Table{"x-reply-to-topic": "a.b", "CC": "user", "x-native": "\x00\x00"}}, segment.FlagNative),
			selectorCases{sql: []string{"p.reply_to = '/exchanges/amq.topic/a.b' AND CC = 'user' AND [x-native] IS NULL"}},
		},
		{
			storedBasic(t, &amqp.Properties{Headers: amqp.Table{"x-amqp-1.0-properties": properties, "x-amqp-1.0-app-properties": []byte{0, 0x53}}}, 0),
			selectorCases{sql: []string{"p.subject = 'passed on' AND a IS NULL"}},
		},
	} {
		c.check(t, c.m)
		head, _, _, err := new(message.AMQP1).Encode(nil, c.m.Keys, c.m.Header.Raw, nil, c.m.Flags, &message.Delivered{})
		if err != nil {
			t.Fatal(err)
		}
		c.check(t, storedAMQP1(t, head))
	}
}
