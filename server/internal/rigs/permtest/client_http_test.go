package permtest

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/archive"
)

// fetch sends a request as the cell's user and records the answer. authorize adds the credentials.
func (c *cell) fetch(listener, line, body string, authorize func(*http.Request)) *http.Response {
	c.t.Helper()
	client := c.api(listener).With(authorize)
	if c.row.stage != "" && c.begun {
		line, client = strings.Replace(line, "/api", c.row.stage, 1), client.WithHeader(api.TokenHeader, api.AnyPlan)
	}
	method, path, _ := strings.Cut(line, " ")
	var response apitest.Response
	if do := func() { response = client.Do(c.t, method, path, body) }; c.row.slow {
		idle(do)
	} else {
		do()
	}
	answer := []byte(response.Text)
	if strings.HasPrefix(path, api.LogCommandsPath+"/") && response.StatusCode == http.StatusOK {
		answer = c.unframe(answer)
	}
	c.sent = append(c.sent, line+body...)
	c.received = fmt.Appendf(c.received, "%v\n%s", response.Header, answer)
	if response.StatusCode >= 500 {
		c.t.Errorf("%s: %s %s", line, response.Status, answer)
	}
	if response.StatusCode >= 400 && !(c.row.effect.conflicts && response.StatusCode == http.StatusConflict) {
		c.refuse(fmt.Sprintf("%s %.200s", response.Status, answer))
	}
	return response.Response
}

// unframe returns the output of a log command as plain text, in which secrets can be found.
func (c *cell) unframe(answer []byte) (text []byte) {
	var out []byte
	for line := range bytes.Lines(answer) {
		var frame logquery.Frame
		check(c.t, json.Unmarshal(line, &frame))
		if out = append(out, frame.Out...); frame.Out == nil {
			text = append(text, line...)
		}
		if frame.End == logquery.Failed {
			c.refuse(frame.Reason)
		}
	}
	if r, err := archive.NewReader(bytes.NewReader(out)); err == nil {
		for m, err := r.Next(); err == nil; m, err = r.Next() {
			text = fmt.Appendf(text, "%s %s %s\n", m.Queues, m.Header, m.Body)
		}
	}
	return append(text, out...)
}

func (c *cell) basicAuth(r *http.Request) {
	if c.password != "" {
		r.SetBasicAuth(c.name, c.password)
	}
}

// submit sends the user's name and password in a form.
func (c *cell) submit(line string) *http.Response {
	form := url.Values{"username": {c.name}, "password": {c.password}}
	return c.fetch("http", line, form.Encode(), func(r *http.Request) { r.Header.Set("Content-Type", "application/x-www-form-urlencoded") })
}

// console returns how the user proves who it is. One that is going to lose rights uses a console session that it has opened before.
func (c *cell) console() func(*http.Request) {
	if c.kind.revoke == nil {
		return c.basicAuth
	}
	withSession := func(r *http.Request) { r.AddCookie(c.session) }
	if c.session == nil {
		c.session = &http.Cookie{Name: "refused"}
		for _, cookie := range c.submit("POST /api/session").Cookies() {
			c.session = cookie
		}
		response, err := c.api("http").With(withSession).Open(context.Background(), "GET", "/api/users", nil)
		check(c.t, err)
		response.Body.Close() // unread, because the broker cuts it short if the token expires meanwhile
		if response.StatusCode != http.StatusOK {
			c.refuse(response.Status)
		}
	}
	return withSession
}

// eventStream is an open request for /api/live.
type eventStream struct {
	*cell
	body  io.Closer
	lines *bufio.Reader
}

// stream asks for the answers to a GET request as events. The stream is not among the cell's clients, because it has no round trip.
func (c *cell) stream(path string) *eventStream {
	client := c.api("http").With(c.basicAuth)
	client.HTTP.Timeout = -1 // it would also count the time that the cell waits for a processor; next limits each read
	response, err := client.Open(context.Background(), "GET", "/api/live?get="+url.QueryEscape(c.expand(path)), nil)
	check(c.t, err)
	return &eventStream{cell: c, body: response.Body, lines: bufio.NewReader(response.Body)}
}

// next waits for an event, and returns false at the end of the stream.
func (s *eventStream) next() bool {
	for {
		var line string
		var err error
		read := func() {
			defer time.AfterFunc(s.client.Timeout, func() { s.body.Close() }).Stop()
			line, err = s.lines.ReadString('\n')
		}
		if s.begun {
			idle(read)
		} else {
			read() // the first event comes at once, and the stream must still be open when the user loses rights
		}
		s.received = append(s.received, line...)
		if err == io.EOF {
			s.refuse("the event stream has ended")
			return false
		}
		check(s.t, err)
		if strings.HasPrefix(line, "data:") {
			return true
		}
	}
}
