package selector

import (
	"strings"
	"testing"
)

func TestSQLDialect(t *testing.T) {
	for want, texts := range map[outcome][]string{
		yes: {
			"color = 'red' and a.color = \"red\" AND application_properties.color != 'blue'",
			`name = "O'Brien" AND [a"b] = 2`, "[my-header] = 1 AND [a[[b]] c] = 7 AND [a.b] = 3 AND [and] = 5",
			"p.subject = 'news' AND properties.user_id = 'alice'", "h.priority = 4 AND header.priority = 4",
			"p.message_id = 0xAB01 AND raw = 'ab' AND raw LIKE 'a_' AND color = 0x726564",
			"color > 'blue' AND 'red' >= color AND uni > 'hz' AND empty < color",
			"weight IN (1, 'x', by + 2493) AND by NOT IN (missing, 8)", "by = 007 AND by--1 = 8 AND weight % 1000 = 500",
			"weight = 2.5E3 AND weight = 25e2 AND f = .5 * 3 AND by = 7.", "max < 9223372036854775808 AND min = -9223372036854775808",
			"UTC() - p.creation_time = 1000 AND utc() > 0", "EXISTS(void) AND void IS NULL AND NOT EXISTS(missing) AND exists(color)",
			"between IS NULL AND utc IS NULL AND type IS NULL AND JMSType IS NULL AND header.color IS NULL",
			"color = '" + strings.Repeat("é", 4000) + "' OR flag", strings.Repeat("flag AND ", 99) + "NOT off",
		},
		no:      {"color > 5", "weight > 'a'", "flag > off", "weight = '2500'", "color IN (1, 2)"},
		unknown: {"missing > 'a'", "missing IN (1)", "void = 1", "[p.subject] = 'news'", "p.to LIKE '%'"},
		refused: {
			"weight BETWEEN 1 AND 2", "weight NOT BETWEEN 1 AND 2", "weight + 1 IS NULL", "flag > TRUE", "by = 7L", "raw = 0xA", "raw = 0x",
			"[color = 1", "p.nope = 1", "h.ttl = 1", "m.x = 1", "p.[subject] = 1", "NOW() > 1", "UTC(1) > 1", "EXISTS(1)", "color IN ()",
			"by = 1e999", strings.Repeat("flag AND ", 100) + "flag", "color = '" + strings.Repeat("x", MaxLength) + "'",
		},
	} {
		for _, text := range texts {
			s, err := ParseSQL(text)
			if got := outcomeOf(s, err, sample); got != want {
				t.Errorf("%.100s: got %s (%v), want %s", text, got, err, want)
			}
		}
	}
}

func TestJMSDialect(t *testing.T) {
	for _, text := range []string{
		"type IS NULL AND delivery_mode IS NULL AND JMSType = 'ty' AND amqp.subject = 'ty' AND JMSXUserID = 'alice'",
		"JMSMessageID = 'ID:AMQP_NO_PREFIX:m1' AND amqp.message_id LIKE 'ID:%' AND JMSMessageID LIKE 'ID:AMQP_NO_PREFIX:m_'",
		"JMSCorrelationID IN ('ID:AMQP_UUID:12') AND raw <> 'ab' AND raw IS NOT NULL AND raw NOT LIKE '%'",
		`"color" = 'red' AND body.total = 12.5`,
	} {
		s, err := ParseJMS(text)
		if got := outcomeOf(s, err, sample); got != yes {
			t.Errorf("%s: got %s (%v)", text, got, err)
		}
	}
}

func TestFromArguments(t *testing.T) {
	for _, c := range []struct {
		arguments map[string]any
		want      outcome
	}{
		{map[string]any{"other": 1, ArgumentJMS: " "}, yes},
		{map[string]any{ArgumentJMS: "flag", ArgumentSQL: "by != 1", ArgumentNoLocal: "there"}, yes},
		{map[string]any{ArgumentJMS: "off", ArgumentSQL: "flag"}, no},
		{map[string]any{ArgumentJMS: "flag", ArgumentSQL: "off"}, no},
		{map[string]any{ArgumentJMS: "flag", ArgumentNoLocal: "here"}, no},
		{map[string]any{ArgumentJMS: "by != 1"}, refused},
		{map[string]any{ArgumentNoLocal: true}, refused},
	} {
		s, _, err := FromArguments(c.arguments)
		if got := outcomeOf(s, err, sample); got != c.want {
			t.Errorf("%v: got %s (%v), want %s", c.arguments, got, err, c.want)
		}
	}
	s, _, err := FromArguments(map[string]any{ArgumentNoLocal: "here"})
	if got := outcomeOf(s, err, &testMessage{}); got != yes {
		t.Errorf("no-local for a message without an origin: %s", got)
	}
}
