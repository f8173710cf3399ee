package compose_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/internal/compose"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestValuesKeepTheirTypes(t *testing.T) {
	for pair, want := range map[string]any{
		"n=123": int64(123), "n=-1": int64(-1), "n=1.5": 1.5, "n=true": true, `n="123"`: "123", "n=007": "007", "n=": "", "n=null": "null", "n=[1]": "[1]",
		"n=12345678901234567890": "12345678901234567890", "n=1s,5s": "1s,5s", `n="a,b=c"`: "a,b=c", "n=a=b": "a=b", "n={{a,b=c}}": "{{a,b=c}}",
		"x-dead-letter-routing-key=123": "123", "x-dead-letter-exchange=true": "true", "x-dead-letter-routing-key=1.10": "1.10", `x-stream-filter="7"`: "7",
	} {
		name, text, err := compose.Pair("header", pair)
		if got := compose.Value(name, text); err != nil || got != want {
			t.Errorf("%s: got %#v, want %#v; error: %v", pair, got, want, err)
		}
	}
}

func TestTemplatesFillEachField(t *testing.T) {
	c, err := compose.New(compose.Spec{
		Keys:       []string{"a.{{.Producer}}", "b"},
		Headers:    []string{"n={{.N}}", `id="{{.N}}"`, "r={{random 4 4}}"},
		Properties: []string{"priority=0", "expiration=30s", "messageId=m{{.N}}"},
		Body:       `{{choice "x" "x"}}{{len uuid}}`,
	})
	if err != nil {
		t.Fatal(err)
	}
	var m compose.Message
	if err := c.Compose(&m, compose.PlaceOf(1, 3, 2)); err != nil {
		t.Fatal(err)
	}
	want := amqp.Properties{Present: amqp.PropertyPriority, Expiration: "30000", MessageID: "m7", Headers: amqp.Table{"n": int64(7), "id": "7", "r": int64(4)}}
	if m.Key != "a.1" || string(m.Body) != "x36" || !reflect.DeepEqual(m.Properties, want) {
		t.Errorf("got %q, %q, %+v", m.Key, m.Body, m.Properties)
	}
}

func TestBadTemplatesAreRefusedWithTheirPosition(t *testing.T) {
	for want, spec := range map[string]compose.Spec{
		"--body-template:2: unclosed action": {Body: "{\n{{.N"},
		`--header n:1: function "counter"`:   {Headers: []string{"n={{counter}}"}},
		"--routing-key 2:1:4:":               {Keys: []string{"a", "b.{{.M}}"}},
		"9 to 1 is not a range":              {Body: "{{random 9 1}}"},
		"--property priority:":               {Properties: []string{"priority=300"}},
		"--property expiration:":             {Properties: []string{"expiration=-1"}},
		"use --header":                       {Properties: []string{"tenant=1"}},
		"is a list":                          {Properties: []string{"priority=1,type=a"}},
		"longer than 255 bytes":              {Keys: []string{`{{printf "%300d" 1}}`}},
		"longer than 16 MiB":                 {Body: `{{range 100}}{{printf "%900000d" 1}}{{end}}`},
	} {
		if _, err := compose.New(spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
