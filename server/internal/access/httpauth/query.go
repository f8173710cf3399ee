package httpauth

import (
	"net/url"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// query builds a list of parameters in RabbitMQ's order.
type query struct{ strings.Builder }

func (q *query) add(name, value string) {
	if q.Len() > 0 {
		q.WriteByte('&')
	}
	q.WriteString(name)
	q.WriteByte('=')
	q.WriteString(url.QueryEscape(value))
}

// addIfSet adds a parameter unless it is empty.
func (q *query) addIfSet(name, value string) {
	if value != "" {
		q.add(name, value)
	}
}

// userQuery returns the login query. A client with a verified certificate sends no password.
func userQuery(with access.Credentials) string {
	var q query
	q.add("username", with.Name)
	if with.ClientID != "" {
		q.add("vhost", with.VHost)
		q.add("client_id", with.ClientID)
	}
	if !with.CertificateVerified {
		q.add("password", with.Password)
	}
	if with.ClientID == "" {
		q.addIfSet("vhost", with.VHost)
	}
	return q.String()
}

func (u *user) vhostQuery(vhost string) string {
	var q query
	q.add("username", u.name)
	q.add("vhost", vhost)
	q.add("ip", u.ip)
	q.add("tags", u.tags)
	q.addIfSet("client_id", u.clientID)
	return q.String()
}

func (u *user) resourceQuery(vhost string, r access.Resource, o access.Operation) string {
	q := u.permissionQuery(vhost, r.Kind.String(), r.Name, o)
	q.addIfSet("client_id", u.clientID)
	return q.String()
}

// permissionQuery returns the parameters that resources and topics have in common.
func (u *user) permissionQuery(vhost, kind, name string, o access.Operation) *query {
	q := &query{}
	q.add("username", u.name)
	q.add("vhost", vhost)
	q.add("resource", kind)
	q.add("name", name)
	q.add("permission", o.String())
	q.add("tags", u.tags)
	return q
}

func (u *user) topicQuery(vhost, exchange, key string, o access.Operation) string {
	q := u.permissionQuery(vhost, "topic", exchange, o)
	q.add("routing_key", access.PlainKey(key))
	q.addIfSet("variable_map.client_id", u.clientID)
	q.add("variable_map.username", u.name)
	q.add("variable_map.vhost", vhost)
	return q.String()
}

// answer is the service's response.
type answer struct {
	allowed bool
	tags    []string
	reason  string // why access was denied, for the log
}

// parseAnswer parses a response body. ok is false if it is neither allow nor deny.
func parseAnswer(body string) (a answer, ok bool) {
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
