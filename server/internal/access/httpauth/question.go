package httpauth

import (
	"net/url"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// question is a list of parameters, in RabbitMQ's order.
type question struct{ strings.Builder }

func (q *question) add(name, value string) {
	if q.Len() > 0 {
		q.WriteByte('&')
	}
	q.WriteString(name)
	q.WriteByte('=')
	q.WriteString(url.QueryEscape(value))
}

// aboutUser asks who somebody is. Who has shown a certificate has no password.
func aboutUser(with access.Credentials) string {
	var q question
	q.add("username", with.Name)
	if !with.CertificateVerified {
		q.add("password", with.Password)
	}
	return q.String()
}

func (u *user) aboutVHost(vhost string) string {
	var q question
	q.add("username", u.name)
	q.add("vhost", vhost)
	q.add("ip", u.ip)
	q.add("tags", u.tags)
	return q.String()
}

func (u *user) aboutResource(vhost, kind, name string, o access.Operation) *question {
	q := &question{}
	q.add("username", u.name)
	q.add("vhost", vhost)
	q.add("resource", kind)
	q.add("name", name)
	q.add("permission", o.String())
	q.add("tags", u.tags)
	return q
}

func (u *user) aboutTopic(vhost, exchange, key string, o access.Operation) string {
	q := u.aboutResource(vhost, "topic", exchange, o)
	q.add("routing_key", key)
	q.add("variable_map.username", u.name)
	q.add("variable_map.vhost", vhost)
	return q.String()
}

// answer is what the service said.
type answer struct {
	allowed bool
	tags    []string
	reason  string // of a no, for the log
}

// read understands an answer; ok is false if it is none.
func read(body string) (a answer, ok bool) {
	words := strings.Fields(strings.ToLower(body))
	switch {
	case len(words) == 0:
		return answer{}, false
	case words[0] == "allow":
		return answer{allowed: true, tags: words[1:]}, true
	case words[0] == "deny":
		_, reason, _ := strings.Cut(strings.TrimSpace(body), " ")
		return answer{reason: reason}, true
	}
	return answer{}, false
}
