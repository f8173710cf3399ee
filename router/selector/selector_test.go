package selector

import (
	"errors"
	"math"
	"strings"
	"testing"
)

type testMessage struct {
	headers    map[string]Value
	properties map[Property]Value
	body       []byte
}

func (m *testMessage) Header(name string) (Value, int)              { return m.headers[name], 0 }
func (m *testMessage) Property(p Property) (Value, int)             { return m.properties[p], 0 }
func (m *testMessage) ApplicationProperty(name string) (Value, int) { return m.headers[name], 0 }
func (m *testMessage) Body() []byte                                 { return m.body }

func str(s string) Value { return String([]byte(s)) }

var sample = &testMessage{
	headers: map[string]Value{
		"color": str("red"), "weight": Int(2500), "price": Float(9.99), "f": Float(1.5), "by": Int(7), "big": Int(5000000000),
		"zero": Int(0), "flag": Bool(true), "off": Bool(false), "s5": str("5"), "name": str("O'Brien"), "pat": str("a_b"),
		"pct": str("50%"), "uni": str("héllo"), "ln": str("a\nb"), "empty": str(""),
		"max": Int(math.MaxInt64), "min": Int(math.MinInt64), "nan": Float(math.NaN()), "list": Opaque(),
		"my-header": Int(1), `a"b`: Int(2), "a.b": Int(3), "$größe_1": Int(4), "and": Int(5), "body": Int(6),
		"user_id": str("header"), "JMSXUserID": str("header"), "void": Void(), "raw": Binary([]byte("ab")), "a[b] c": Int(7),
	},
	properties: map[Property]Value{
		Type: str("ty"), DeliveryMode: Int(2), UserID: str("alice"), MessageID: str("m1"), CorrelationID: str("urn:uuid:12"),
		CreationTime: Int(5000), JMSType: str("ty"), JMSMessageID: str("m1"), JMSCorrelationID: str("urn:uuid:12"),
		Subject: str("news"), TypedMessageID: Binary([]byte{0xab, 1}), Now: Int(6000), Origin: str("here"),
	},
	body: []byte(`{"skip": [{"a": "}\"]"}, 1], "customer": {"country": "DE", "vip": true, "note": null, "first-name": "Zo\u00eb"},
		"total": 12.5, "id": 9007199254740993, "items": [{"n": 1}, {"n": -2}], "in": 1e3, "\u0061": 1, "a": 2}`),
}

type outcome string

const (
	yes     outcome = "true"
	no      outcome = "false"
	unknown outcome = "unknown"
	refused outcome = "refused"
)

func outcomeOf(s *Selector, err error, m *testMessage) outcome {
	if err != nil {
		return refused
	}
	e := Evaluator[*testMessage]{Message: m}
	switch v := e.evaluate(s); {
	case e.Matches(s) != v.isTrue():
		return "Matches disagrees"
	case v.IsNull():
		return unknown
	case v.isTrue():
		return yes
	}
	return no
}

var expressions = []struct {
	text string
	want outcome
}{
	{`color = 'red'`, yes},
	{`color <> 'red'`, no},
	{`color = 'RED'`, no},
	{`COLOR = 'red'`, unknown},
	{`weight > 2000`, yes},
	{`weight = 2500.0`, yes},
	{`weight = '2500'`, no},
	{`weight <> 'abc'`, yes},
	{`s5 = 5`, no},
	{`s5 > 4`, no},
	{`s5 + 1 = 6`, no},
	{`color > 'blue'`, refused},
	{`weight > 'abc'`, refused},
	{`flag`, yes},
	{`NOT flag`, no},
	{`flag = TRUE AND off = false`, yes},
	{`flag > FALSE`, refused},
	{`weight`, no},
	{`missing = 'x'`, unknown},
	{`missing <> 'x'`, unknown},
	{`NOT (missing = 'x')`, unknown},
	{`missing IS NULL`, yes},
	{`missing IS NOT NULL`, no},
	{`missing = NULL`, refused},
	{`missing = 'x' OR color = 'red'`, yes},
	{`missing = 'x' AND color = 'red'`, unknown},
	{`missing = 'x' AND color = 'blue'`, no},
	{`missing > 5 OR missing <= 5`, unknown},
	{`weight BETWEEN 2500 AND 3000`, yes},
	{`weight BETWEEN 3000 AND 2000`, no},
	{`missing BETWEEN 1 AND 2`, unknown},
	{`color IN ('red','green')`, yes},
	{`missing NOT IN ('red')`, unknown},
	{`weight IN (2500, 1)`, refused},
	{`color IN ()`, refused},
	{`color LIKE 'r%'`, yes},
	{`color LIKE 'r_d'`, yes},
	{`color LIKE 'r.d'`, no},
	{`color LIKE ''`, no},
	{`empty LIKE '%'`, yes},
	{`pat LIKE 'a\_b' ESCAPE '\'`, yes},
	{`pat LIKE 'axb' ESCAPE '\'`, no},
	{`pct LIKE '%\%' ESCAPE '\'`, yes},
	{`color LIKE 'red' ESCAPE 'ab'`, refused},
	{`missing LIKE '%'`, unknown},
	{`weight LIKE '25%'`, no},
	{`uni LIKE 'h_llo'`, yes},
	{`ln LIKE 'a%b'`, yes},
	{`name = 'O''Brien'`, yes},
	{`weight + 500 = 3000`, yes},
	{`weight * 2 - 1 = 4999`, yes},
	{`weight / 1000 = 2.5`, yes},
	{`weight % 1000 = 500`, yes},
	{`weight / zero = 1`, no},
	{`missing + 1 IS NULL`, yes},
	{`-weight = -2500`, yes},
	{`weight = 2.5E3`, yes},
	{`weight = 2500L AND weight = 0x9C4`, yes},
	{`by = 07 AND by + 1 = 8`, yes},
	{`f * 2 = 3 AND price * 2 > 19`, yes},
	{`big > 4999999999`, yes},
	{`flag OR flag AND off`, yes},
	{`(flag OR flag) AND off`, no},
	{`"color" = 'red'`, yes},
	{`color != 'red'`, refused},
	{`my-prop = 1`, unknown},
	{`JMSType = 'ty' AND JMSPriority >= 4`, yes},
	{`JMSDeliveryMode = 'PERSISTENT'`, yes},
	{`NOT color = 'blue'`, yes},
	{`color = 'red' -- all`, refused},

	// Blank selectors, names and keywords.
	{"", yes},
	{" \t\n", yes},
	{`"my-header" = 1 aNd "a""b" = 2 and a.b = 3 AND $größe_1 = 4 AND "and" = 5 AND body = 6`, yes},
	{`and = 5`, refused},
	{`"" = 5`, refused},

	// Literals.
	{`57 = 0x39 AND 57 = 071 AND 57 = 57l AND 0 = 0L`, yes},
	{`7. = 7 AND .5 = 0.5 AND 7E3 = 7000 AND 25e-1 = 2.5 AND 1.5f = f AND 2D = 2 AND 0x1e+1 = 31`, yes},
	{`09 = 9`, refused},
	{`1_000 = 1000`, refused},
	{`1e999 > 1`, refused},
	{`0x = 0`, refused},
	{`weight = 2500 /* g */`, refused},

	// Types.
	{`list IS NOT NULL`, yes},
	{`list = list`, no},
	{`flag = 1`, no},
	{`flag <> 'true'`, yes},
	{`color < name OR color >= name`, no},
	{`s5 + 1 <> 6`, no},
	{`color NOT BETWEEN 1 AND 2`, no},
	{`color BETWEEN 'a' AND 'z'`, refused},
	{`weight IN ('2500')`, no},
	{`weight LIKE '%'`, no},
	{`'a' + 1 = 2`, refused},
	{`1 + 1`, refused},
	{`flag AND 'a'`, refused},
	{`1 < weight < 3000`, refused},

	// Three-valued logic.
	{`missing OR off`, unknown},
	{`missing AND off`, no},
	{`NOT NOT missing`, unknown},
	{`NOT weight > 3000`, yes},
	{`weight BETWEEN missing AND 1`, unknown},
	{`weight NOT BETWEEN 1 AND 2 AND color NOT IN ('a') AND color NOT LIKE 'b%'`, yes},
	{`1 + missing = 1`, unknown},

	// Arithmetic.
	{`1 + 2 * 3 = 7 AND 10 - 2 - 3 = 5 AND - -1 = +1 AND -7 % 4 = -3`, yes},
	{`7 / 2 = 3.5`, yes},
	{`weight / zero > 1e308`, yes},
	{`weight % zero = 0 OR zero / zero = 0 OR nan = nan OR nan < 1`, no},
	{`max + 1 > max AND min - 1 < 0 AND max * 2 > max AND -min > max AND -1 * min > 0 AND min * -1 > 0 AND min % -1 = 0`, yes},
	{`max = 9223372036854775807 AND max <> 9223372036854775806 AND max < 9223372036854775808`, yes},
	{`min = -9223372036854775808`, yes},
	{`9007199254740993 > 9007199254740992.0 AND 9007199254740992.0 < 9007199254740993`, yes},

	// LIKE.
	{`uni LIKE 'h__llo'`, no},
	{`uni LIKE '%_l_o' AND uni LIKE '%é%' AND color LIKE '%%r%e%d%'`, yes},
	{`pat LIKE 'aé_b' ESCAPE 'é' AND pct LIKE '50%%' ESCAPE '%'`, yes},
	{`pat LIKE 'a!' ESCAPE '!'`, refused},
	{`pat LIKE color`, refused},

	// Properties.
	{`type = 'ty' AND properties.type = 'ty' AND amqp.subject = 'ty' AND headers.type IS NULL`, yes},
	{`user_id = 'header' AND properties.user_id = 'alice' AND JMSXUserID = 'alice'`, yes},
	{`priority IS NULL AND properties.priority IS NULL AND amqp.priority = 4`, yes},
	{`JMSTimestamp = 5000 AND amqp.creation_time = 5000`, yes},
	{`JMSMessageID = 'm1' AND JMSMessageID = 'ID:AMQP_NO_PREFIX:m1' AND JMSCorrelationID IN ('ID:AMQP_UUID:12')`, yes},
	{`properties.colour = 'red'`, refused},

	// The body.
	{`body.customer.country = 'DE' AND body.customer.vip AND body.total > 12`, yes},
	{`body.customer."first-name" = 'Zoë' AND body.in = 1000 AND body.a = 1`, yes},
	{`body.id = 9007199254740993 AND body.id <> 9007199254740992`, yes},
	{`body.items[1].n = -2 AND body.items[0].n = 1 AND body.items[2] IS NULL`, yes},
	{`body.customer.note IS NULL AND body.customer IS NOT NULL AND body.country IS NULL AND body.total.x IS NULL`, yes},
	{`body.items.n = 1 OR body[0] = 1`, unknown},
	{`body.items[-1] = 1`, refused},
	{`body. = 1`, refused},
	{`color[0] = 'r'`, refused},
}

func TestExpressions(t *testing.T) {
	const ofJMS = 70 // the first expressions use nothing that differs between the dialects
	for i, c := range expressions {
		s, err := Parse(c.text)
		if got := outcomeOf(s, err, sample); got != c.want {
			t.Errorf("%s is %s, want %s (error: %v)", c.text, got, c.want, err)
		}
		if s, err = ParseJMS(c.text); i < ofJMS && outcomeOf(s, err, sample) != c.want {
			t.Errorf("%s is not %s for JMS (error: %v)", c.text, c.want, err)
		}
	}
}

func TestErrorsSayWhereAndWhatWouldWork(t *testing.T) {
	for text, want := range map[string]string{
		`é != 1`:                         `at position 3: write <> instead of !=`,
		`a = NULL`:                       `at position 5: write IS NULL or IS NOT NULL to test for NULL`,
		`a = 'x`:                         `at position 5: the closing ' is missing; write '' for a quote inside the text`,
		`a =`:                            `at position 4: expected a name, a number or a string in single quotes, found the end`,
		`(a = 1`:                         `at position 7: expected ), found the end`,
		`a = 1 b`:                        `at position 7: expected AND, OR or the end of the selector, found "b"`,
		`a > 'x'`:                        `at position 5: expected a number; compare strings and booleans with = or <>`,
		`a IN (1)`:                       `at position 7: IN takes only strings; for numbers write n = 1 OR n = 2`,
		`upper(a) = 'A'`:                 `at position 1: a selector cannot call functions`,
		"a = \x1b":                       `at position 5: unexpected character '\x1b'; put strings in single quotes and unusual names in double quotes`,
		strings.Repeat("(", 2000):        `at position 65: the selector is nested more than 64 levels deep`,
		strings.Repeat("NOT ", 65):       `at position 257: the selector is nested more than 64 levels deep`,
		strings.Repeat("+", 65):          `at position 65: the selector is nested more than 64 levels deep`,
		strings.Repeat("a", MaxLength+1): `at position 4097: the selector has 4097 bytes; the limit is 4096`,
	} {
		if _, err := Parse(text); err == nil || err.Error() != want {
			t.Errorf("%.30q: got %v, want %s", text, err, want)
		}
	}
}

func mustParse(t testing.TB, text string) *Selector {
	t.Helper()
	s, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestSelectorsAtTheLimitsWork(t *testing.T) {
	for _, text := range []string{
		strings.Repeat("(", MaxDepth) + "flag" + strings.Repeat(")", MaxDepth),
		strings.Repeat("(off) OR ", 400) + "flag",
		strings.Repeat("1+", 2000) + "0 = 2000",
		"flag" + strings.Repeat(" ", MaxLength-4),
	} {
		if got := outcomeOf(mustParse(t, text), nil, sample); got != yes {
			t.Errorf("%.30s is %s", text, got)
		}
	}
}

func TestWorkIsLimited(t *testing.T) {
	const size = MaxWork / 4
	m := &testMessage{
		headers: map[string]Value{"text": str(strings.Repeat("a", 100_000))},
		body:    []byte(`{"first":1,"deep":` + strings.Repeat("[", size/2) + strings.Repeat("]", size/2) + `,"a":1,"b":1,"c":1,"d":1}`),
	}
	// The cases share an evaluator: what it remembers must save work, and must not change a result.
	e := Evaluator[*testMessage]{Message: m}
	for _, c := range []struct {
		text     string
		want     bool
		mostWork int
	}{
		{"body.first = 1", true, 100},
		{"text NOT LIKE '" + strings.Repeat("%a", 1000) + "%b'", true, 100_000},
		{"text NOT LIKE '%" + strings.Repeat("a", 1000) + "b'", false, MaxWork + 100},
		{strings.Repeat("body.a = 2 OR ", 100) + "body.a = 1", true, size + 10_000},
		{"body.a + body.b + body.c = 3", true, 2*size + 1000},
		{"body.a + body.b + body.c = 3", true, 1000},
		{"body.a + body.b + body.c + body.d IS NULL OR TRUE", false, size + 1000},
	} {
		if got := e.Matches(mustParse(t, c.text)); got != c.want || e.Work() > c.mostWork {
			t.Errorf("%.40s: %v after %d steps, want %v after at most %d", c.text, got, e.Work(), c.want, c.mostWork)
		}
	}
	e.Reset(sample)
	if e.Matches(mustParse(t, "body.first = 1")) {
		t.Error("a field of the previous message matched")
	}
}

func TestBodiesThatAreNotJSONHaveNoFields(t *testing.T) {
	s := mustParse(t, "body.a IS NULL")
	for _, body := range []string{``, `a`, `1`, `{`, `{"a"`, `{"a":`, `{"a":1`, `{"a":"x`, `{"a":"\x"}`, `{"a":NaN}`, `{"b":[,"a":1}`, "\x00\xff"} {
		if got := outcomeOf(s, nil, &testMessage{body: []byte(body)}); got != yes {
			t.Errorf("%q has the field", body)
		}
	}
}

func FuzzSelector(f *testing.F) {
	for _, c := range expressions[len(expressions)-20:] {
		f.Add(c.text, sample.body)
	}
	for _, c := range terms {
		f.Add(c.text, []byte{})
	}
	f.Add(`[a[[b]] c] IN (0xAB, "x", UTC()) OR EXISTS(p.to) AND h.priority != 4`, []byte{})
	f.Fuzz(func(t *testing.T, text string, body []byte) {
		m := &testMessage{headers: sample.headers, properties: sample.properties, body: body}
		for _, parse := range []func(string) (*Selector, error){ParseErlang, ParseJMS, ParseSQL} {
			if s, err := parse(text); err == nil {
				outcomeOf(s, nil, m) // must not panic
			}
		}
		s, err := Parse(text)
		if e, ok := errors.AsType[*Error](err); err != nil && (!ok || e.Position < 1 || e.Position > len(text)+1) {
			t.Fatalf("error %v has no position in the text", err)
		}
		negation, err := Parse("NOT (" + text + ")")
		if s == nil || err != nil {
			return
		}
		opposite := map[outcome]outcome{yes: no, no: yes, unknown: unknown}
		if plain, negated := outcomeOf(s, nil, m), outcomeOf(negation, nil, m); negated != opposite[plain] {
			t.Fatalf("the selector is %s and its negation %s", plain, negated)
		}
	})
}
