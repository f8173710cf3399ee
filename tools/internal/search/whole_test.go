package search

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// namedCases has, for the text of an erasure, the bodies that it takes and those that are only near matches.
var namedCases = []struct {
	text        string
	whole, near []string
}{
	{
		"ann@example.org",
		[]string{
			"ann@example.org", "Write to Ann@Example.org.", "to ann@example.org, now", "'ann@example.org'", "Ann <ann@example.org>", "mailto:ann@example.org",
			`{"to":"ann\u0040example.org"}`, `{"to":"\u003cann@example.org\u003e"}`, `{"a":"dear\nann@example.org\n"}`, `{"a":"{\"to\":\"ann@example.org\"}"}`,
			"/u?to=ann@example.org&x=1", "/u?to=ann%40example.org&x=1", "/u?next=%2Fv%3Fto%3Dann%2540example.org", "7,ann@example.org,8", "wait...ann@example.org",
			"ａｎｎ＠ｅｘａｍｐｌｅ．ｏｒｇ", "请联系ann@example.org谢谢", "\x0a\x0fann@example.org2\x01x", "joann@example.org and ann@example.org", "b'ann@example.org'",
			"text=Contact+ann%40example.org", "&lt;ann@example.org&gt;", "ann&#64;example.org", "?a=1&ann@example.org;b",
		},
		[]string{
			"joann@example.org", "jo.ann@example.org", "jo-ann@example.org", "jo_ann@example.org", "jo+ann@example.org", "o'ann@example.org", "ann@example.org.uk",
			"ann@example.organic", "ann@example.org-mail.com", "éann@example.org", "\xe9ann@example.org", `{"to":"jo\u002eann@example.org"}`, `{"to":"\u00e9ann@example.org"}`,
			`{"to":"ann@example.org\u002euk"}`, "?to=jo%2Eann%40example.org", "?to=ann@example.org%2Euk", "?to=jo+ann@example.org", "?to=jo%2Bann%40example.org",
			"jo--ann@example.org", "jo-.ann@example.org", "&eacute;ann@example.org", "jo&#46;ann@example.org", "\x0a\x11joann@example.org\x12\x01x",
		},
	},
	{"nann@example.org", []string{`{"a":"\\nann@example.org"}`}, []string{`{"a":"\nann@example.org"}`}},
	{"ann", []string{"Ann's order", "(ann)"}, []string{"ann@example.org", "ann%40example.org", "annual"}},
	{"Ann Lee", []string{"Dear ann lee,", "Ann\u00a0Lee", "?name=Ann+Lee", "?name=Ann%20Lee"}, []string{"Ann Smith with Bruce Lee", "Joann Lee", "Ann Leeds", "Mary-Ann Lee"}},
	{"sk_live_51Hx", []string{"KEY=sk_live_51Hx;", "Bearer sk_live_51Hx"}, []string{"sk_live_51Hxy", "sk_live_51Hx_2", "old_sk_live_51Hx", "sk_live_51Hx-b"}},
	{"c-981", []string{`"c-981"`, "c-981 - paid", "c-981--paid"}, []string{"c-9810", "abc-981", "c-981-2", "x-c-981"}},
	{"4711", []string{`{"n":4711}`, "1,4711,2", "#4711.", "so...4711", "code+4711"}, []string{"$.4711", `{"a":1e+4711}`, "14711", "04711", "4711.50", "0.4711", "order-4711", "a4711", `{"n":-4711}`, "order–4711", "&#4711;"}},
	{
		"4711",
		[]string{
			"[4711,50]", "[ -1,4711 ]", `{"a":["x",4711,50]}`, `[4711,50,{"a":1}]`, `{"a":4711,"b":5}`, "4711,50,Ann", "Ann,12,4711", `"Ann",4711,50`, `4711,50,"Ann"`,
			"4711,19.99", "4711,2027-01-09", "id,count\n12,3\n4711,50\n", "12;4711;3", "4711;12,50", "4711, 50", "ids=4711,4712,4713", "4711%2C+50", "4711번",
			`{"csv":"a,b\n4711,50,c\n"}`, "4711\u202f€", "\u20664711\u2069",
		},
		[]string{
			"4711,50", `{"total":"4711,50 EUR","n":1}`, "12,4711", "0,4711 m", "4711,000.50", "4711,000,000", "4711'000", "4711\u202f000", "4711٫5", "4711٬000", "1⁄4711",
			"Ann;4711,50;EUR", `Ann,"4711,50",EUR`, "Hallo,es kostet 4711,50 EUR", "4711,50, 12,00", "4711,50-4712,00", "[4711,50 EUR]", "?total=4711%2C50",
			`{"a":"say \"4711,50\""}`, `{"a":"Hallo,\n4711,50\n"}`, "Order{id=12,total=4711,50}", "４７１１，５０", "1\u00ad4711", "id;total\n4711,50",
		},
	},
	{"471", []string{"[1,471,200]"}, []string{"1,471,200", "1.471,50", "12,34,471", "12\u202f471"}},
	{"4711,50", []string{"4711,50 EUR"}, []string{"4711,500", "-4711,50"}},
	{
		"Ann",
		[]string{"user:ann", "\ufeffAnn", "Ann\u200e wrote", "Ann\u200bLee", "'Ann'", "ANN'S", "Ann · Lee", "Ann님"},
		[]string{
			"Ann\u00adabelle", "Ann\xadabelle", "Ann&shy;abelle", "Jo\u00adann", "Ann\u2060ie", `"Ann\u200dabelle"`, "Ann\u00ad-Marie", "Ann\u200e@example.org", "Ann·la",
			"Ann'ette", "Ann‿a", "'O'Ann'", `{"a":"Ann'\u00e9e"}`,
		},
	},
	{"علی", []string{"علی رضا", "علی\u200c."}, []string{"علی\u200cرضا", "محمد\u200cعلی"}},
	{"רי", []string{"'רי'", `["רי","צה"]`}, []string{"רי\u05f3צרד", "רי'צרד", "רי\u05f4ף", `רי"ף`}},
	{"👩", []string{"👩 Ann"}, []string{"👩\u200d💻", "👩🏽"}},
	{"Sean O'Brien", []string{"Sean O’Brien", "Sean O&#39;Brien", "Sean O&amp;#39;Brien"}, []string{"Sean\nO'Brien"}},
	{"Strauß", []string{"STRAUẞ", "Strau&szlig;"}, []string{"STRAUSS"}},
	{"Işık", []string{"işık"}, []string{"IŞIK", "Isik"}},
	{"İpek", nil, []string{"ipek"}},
	{"Jos\u00e9", []string{"Jose\u0301", "JOS\u00c9!", `{"n":"Jose\u0301"}`, "Jos%C3%A9", "Jos\xe9 wrote", "Jos&eacute;"}, []string{"Jose", "Jos\u00e9e", "Jose\u0301phine"}},
	{"Jose\u0301", []string{"Jos\u00e9", `{"n":"Jos\u00e9"}`}, nil},
	{"Jos", nil, []string{"Jos\u00e9", `{"n":"Jos\u00e9"}`, "Jos%C3%A9", "Jos&eacute;"}},
	{"Acme", []string{"Acme™"}, nil},
	{"田中", []string{"田中さんへ", "「田中」"}, []string{"田中島さん", "山田中学校"}},
	{"ガス", []string{"ｶﾞｽ", "カ\u3099スの"}, []string{"ガスコンロ"}},
}

func TestAnErasureTakesWholeWordsInAnySpelling(t *testing.T) {
	for _, c := range namedCases {
		exact, err := CompilePhrases([]string{c.text}, Options{Partial: true, Whole: true, Normalized: true})
		if err != nil {
			t.Fatal(err)
		}
		wide := exact.Widened()
		for i, body := range append(c.whole, c.near...) {
			var batch segment.Batch
			header := amqp.AppendHeader(nil, uint64(len(body)), &amqp.Properties{})
			batch.BeginPublish(&segment.PublishHead{Keys: amqp.MakeKeys("", "q"), Header: header, BodySize: len(body)})
			batch.AppendBody([]byte(body))
			batch.EndPublish()
			batch.Seal(1, 0, 0, 0)
			p, err := batch.Record(0).Publish()
			if err != nil {
				t.Fatal(err)
			}
			if wide.Excludes(batch.Record(0)) || !wide.In(&p, 0) {
				t.Errorf("%q: the scan passes over %q", c.text, body)
			}
			if got, want := exact.In(&p, 0), i < len(c.whole); got != want {
				t.Errorf("%q in %q is %v, want %v", c.text, body, got, want)
			}
		}
	}
}
