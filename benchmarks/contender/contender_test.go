package contender

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/client"
)

func TestContendersAreReadFromTheirWords(t *testing.T) {
	executable := filepath.Join(t.TempDir(), "other broker")
	if err := os.WriteFile(executable, nil, 0o755); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		text, name, host string
		started          bool
		pids             []int
		sync             string
	}{
		{"millrace", "millrace", "", true, nil, ""},
		{"lazy=millrace,sync=os", "lazy", "", true, nil, "os"},
		{"RabbitMQ 3.10=amqp://h:1/,pid=12,pid=7", "RabbitMQ 3.10", "h:1", false, []int{12, 7}, ""},
		{"amqp://u:p=,x@h", "h:5672", "h:5672", false, nil, ""},
		{executable, "other broker", "", true, nil, ""},
	}
	for _, test := range tests {
		c, err := Parse(test.text, client.TLS{})
		if err != nil {
			t.Errorf("%s: %v", test.text, err)
			continue
		}
		if c.Name != test.name || c.address.Host != test.host || c.Started() != test.started || !slices.Equal(c.pids, test.pids) || c.sync != test.sync {
			t.Errorf("%s: %+v", test.text, c)
		}
	}
	for text, want := range map[string]string{
		"rabbitmq":               "invalid broker",
		"x=":                     "invalid broker",
		"a=millrace,pid=1":       "already running",
		"amqp://h,sync=os":       "the benchmark starts",
		"millrace,sync=never":    "never",
		"amqp://h,pid=x":         "invalid process id",
		"amqp://h,pid=0":         "invalid process id",
		"./there/is/no/broker":   "no such file",
		"millrace,tls=h:1":       "already running",
		"amqp://h,tls=5671":      "must be HOST:PORT",
		"amqp://h,tls=amqps://h": "must be HOST:PORT",
		"x=ftp://h":              "ftp",
	} {
		if _, err := Parse(text, client.TLS{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v", text, err)
		}
	}
}

func TestTLSUsesTheTLSPortAndNeverThePlainOne(t *testing.T) {
	for text, want := range map[string]string{
		"amqp://u:p@h:1/v,tls=secure:2,pid=7": "amqps://u:p@secure:2/v",
		"amqps://u:p@h:1":                     "amqps://u:p@h:1",
		"amqp://u:p@h:1":                      "",
	} {
		c, err := Parse(text, client.TLS{})
		if err != nil {
			t.Fatal(err)
		}
		r, err := c.Start(t.Context(), Settings{TLS: true})
		switch {
		case want == "":
			if !errors.Is(err, ErrNoTLS) {
				t.Errorf("%s: error %v, want %v", text, err, ErrNoTLS)
			}
		case err != nil:
			t.Errorf("%s: %v", text, err)
		case r.Address.URL() != want:
			t.Errorf("%s: connects to %s, want %s", text, r.Address.URL(), want)
		}
	}
}

func TestContenderMayHaveSeveralNodes(t *testing.T) {
	t.Parallel()
	c, err := Parse("cluster=amqp://u:a,b@one:1/,amqp://two:2,pid=7", client.TLS{})
	if err != nil || c.address.Password != "a,b" || len(c.others) != 1 || c.others[0].Host != "two:2" || len(c.pids) != 1 {
		t.Errorf("%+v, %v", c, err)
	}
	for _, text := range []string{"amqp://one,two", "amqp://one/a,amqp://two/b", "amqp://one,amqps://two"} {
		if _, err := Parse(text, client.TLS{}); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}
