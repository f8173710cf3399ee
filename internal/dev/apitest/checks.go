package apitest

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

// Do is [Client.Do] for a whole URL.
func Do(t testing.TB, method, url string, body any) Response {
	t.Helper()
	return Client{}.Do(t, method, url, body)
}

// Must is [Client.Must] for a whole URL.
func Must(t testing.TB, method, url string, body any) string {
	t.Helper()
	return Client{}.Must(t, method, url, body)
}

// Do returns the response to a request, whatever its status. It ends the test if there is none.
func (c Client) Do(t testing.TB, method, path string, body any) Response {
	t.Helper()
	got, err := c.Try(context.Background(), method, path, body) // the test's context would refuse the requests of its cleanups
	check(t, err)
	return got
}

// Must returns the body of the response. It ends the test unless the request succeeds.
func (c Client) Must(t testing.TB, method, path string, body any) string {
	t.Helper()
	text, err := c.Fetch(context.Background(), method, path, body)
	check(t, err)
	return text
}

// Call is like Must, but decodes the JSON of the response into reply, unless that is nil.
func (c Client) Call(t testing.TB, method, path string, body, reply any) {
	t.Helper()
	check(t, c.Request(method, path, body, reply))
}

// Stage sends an action with a token to a path below a prefix such as [api.PlanPrefix]. It returns the last line of the response, which
// has the plan, the result or the error.
func (c Client) Stage(t testing.TB, method, path string, body any, token string) (line api.PlanLine, status int) {
	t.Helper()
	got := c.WithHeader(api.TokenHeader, token).Do(t, method, path, body)
	text := strings.TrimSpace(got.Text)
	check(t, json.Unmarshal([]byte(text[strings.LastIndexByte(text, '\n')+1:]), &line))
	return line, got.StatusCode
}

// AwaitText gets a path until its JSON, as package fmt prints it, contains want.
func (c Client) AwaitText(t testing.TB, path, want string) {
	t.Helper()
	var text string
	for deadline, tick := time.Now().Add(30*time.Second), time.Tick(10*time.Millisecond); time.Now().Before(deadline); <-tick {
		var answer any
		if err := c.Request("GET", path, nil, &answer); err != nil {
			text = err.Error() // the object may not exist yet
		} else if text = fmt.Sprint(answer); strings.Contains(text, want) {
			return
		}
	}
	t.Fatalf("%s gives %s, want %q in it", path, text, want)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
