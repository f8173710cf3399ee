package node

import (
	"strings"
	"testing"
)

func TestAddressesAreParsed(t *testing.T) {
	for text, want := range map[string]address{
		"/queues/q":                  {queue: "q"},
		"/queues/a%2Fb%20c%C3%A9+":   {queue: "a/b cé+"},
		"/queues/a/b":                {queue: "a/b"},
		"/exchanges/x":               {exchange: "x"},
		"/exchanges/x/":              {exchange: "x"},
		"/exchanges/x%2Fy/k%2F%23":   {exchange: "x/y", key: "k/#"},
		"/exchange/x/k%2Fl%20":       {exchange: "x", key: "k/l%20"},
		"/exchange//q":               {key: "q"},
		"/exchange/x":                {exchange: "x", bySubject: true},
		"/topic/a.*":                 {exchange: "amq.topic", key: "a.*"},
		"topic://a/b":                {exchange: "amq.topic", key: "a/b"},
		"/amq/queue/a%2Fb":           {queue: "a/b"},
		"/queue/q":                   {queue: "q", creates: true},
		"queue://q":                  {queue: "q", creates: true},
		"100% a/b%2Fc":               {queue: "100% a/b/c", creates: true},
		"/queue":                     {bySubject: true},
		strings.Repeat("n", maxName): {queue: strings.Repeat("n", maxName), creates: true},
	} {
		if got, err := parseAddress(text, false, &Config{}); got != want || err != nil {
			t.Errorf("%q: got %+v, %v; want %+v", text, got, err, want)
		}
		version2 := strings.HasPrefix(text, "/queues/") || strings.HasPrefix(text, "/exchanges/")
		if _, err := parseAddress(text, false, &Config{NoV1Addresses: true}); (err == nil) != version2 {
			t.Errorf("%q without version 1: %v", text, err)
		}
		if isBare := !strings.HasPrefix(text, "/") && !strings.Contains(text, "://"); isBare {
			want = address{exchange: "amq.topic", key: want.queue}
		}
		if got, err := parseAddress(text, true, &Config{}); got != want || err != nil {
			t.Errorf("%q with the capability topic: got %+v, %v; want %+v", text, got, err, want)
		}
	}
}

func TestBadAddressesAreRefused(t *testing.T) {
	long := strings.Repeat("n", maxName+1)
	for _, text := range []string{
		"/", "/foo/bar", "/queues", "/queues/", "/queues/%", "/queues/%zz", "/queues/%ff", "/queues/a%0Ab", "/queues/" + long,
		"/exchanges/", "/exchanges//k", "/exchanges/amq.default", "/exchanges/amq.default/k", "/exchanges/x/k/l", "/exchanges/x/" + long,
		"/exchange/", "/exchange/x/k/l", "/exchange/x/" + long, "/exchange/a\nb/k", "/queue/", "/queue/a/b", "/amq/queue/", "/topic/" + long,
		"queue://", "/topic/", "a\rb", long, "/management", "$management",
	} {
		if got, err := parseAddress(text, false, &Config{}); err == nil {
			t.Errorf("%q: got %+v, want an error", text, got)
		}
	}
}

func TestSubscriptionsHaveDistinctNames(t *testing.T) {
	long := strings.Repeat("n", maxName)
	for _, c := range []struct{ client, link, want string }{
		{"app", "news", "jms.durable:app:news"},
		{"app", "news|2", "jms.durable:app:news"},
		{"", "news|global", "jms.durable::news"},
		{"a:b", "c", "jms.durable:a%3Ab:c"},
		{"a", "b:c", "jms.durable:a:b%3Ac"},
		{"a%3Ab", "c\r\n", "jms.durable:a%253Ab:c%0D%0A"},
		{"app", long, "jms.durable:#" + digest("app:"+long)},
	} {
		if got := subscriptionQueue(durablePrefix, c.client, c.link); got != c.want {
			t.Errorf("client %q, link %q: got %q, want %q", c.client, c.link, got, c.want)
		}
	}
}

// FuzzAddress checks that whatever is parsed can be written as an address of version 2 that means the same.
func FuzzAddress(f *testing.F) {
	for _, seed := range []string{"/queues/a%2Fb", "/exchanges/x/k", "/exchange/x", "/amq/queue/q", "topic://a+b c", "q%"} {
		f.Add(seed, false)
	}
	f.Fuzz(func(t *testing.T, text string, topic bool) {
		a, err := parseAddress(text, topic, &Config{})
		if err != nil || a.queue == "" && (a.exchange == "" || a.exchange == "amq.default") {
			return
		}
		written := exchangeAddress(a.exchange, a.key)
		if a.queue != "" {
			written = QueueAddress(a.queue)
		}
		a.creates, a.bySubject = false, false
		if again, err := parseAddress(written, topic, &Config{NoV1Addresses: true}); again != a || err != nil {
			t.Errorf("%q is %+v, but %q is %+v, %v", text, a, written, again, err)
		}
	})
}
