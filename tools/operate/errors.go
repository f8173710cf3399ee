package operate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// refused is an error response of the API.
type refused struct {
	answer  *remote.Refusal
	method  string
	status  int
	reason  string
	names   []string // the segments of the request's path after /api
	unnamed bool     // the API has not said which object is missing
}

func (e *refused) Error() string { return e.reason }

// text is the reason as the API has worded it, unless that does not say which object is missing.
func (e *refused) text() string {
	if e.unnamed {
		return e.reason
	}
	return e.answer.Reason + onlyIf(strings.HasPrefix(e.answer.Reason, "Validation failed"), "\n") // package remote trims it
}

func isMissing(err error) bool {
	answer, ok := errors.AsType[*refused](err)
	return ok && answer.status == http.StatusNotFound
}

func refusalOf(answer *remote.Refusal, method, path string) error {
	path, _, _ = strings.Cut(path, "?")
	e := &refused{answer: answer, method: method, status: answer.Status, reason: answer.Reason, names: strings.Split(strings.TrimPrefix(path, "/api/"), "/")}
	for i, name := range e.names {
		e.names[i], _ = url.PathUnescape(name) // path has escaped it
	}
	if omitsMissingObject(answer) {
		e.reason, e.unnamed = notFound(e.names), true
	}
	e.reason = erlangPair.ReplaceAllString(strings.TrimSpace(strings.TrimPrefix(e.reason, "Validation failed")), "$1")
	return e
}

// omitsMissingObject reports whether an answer says that an object is missing, but not which. RabbitMQ's API has only fixed reasons for that.
func omitsMissingObject(answer *remote.Refusal) bool {
	return answer.Status == http.StatusNotFound && answer.Reason == "Not Found" || answer.Reason == "vhost_or_user_not_found"
}

// nouns maps the first segment of a path to the kind of object that it addresses.
var nouns = map[string]string{
	"queues": "queue", "exchanges": "exchange", "connections": "connection", "users": "user", "vhosts": "virtual host", "policies": "policy",
	"operator-policies": "operator policy", "permissions": "user", "topic-permissions": "user", "user-limits": "user",
}

// vhostIn returns the virtual host that a path refers to, if any.
func vhostIn(names []string) (string, bool) {
	switch names[0] {
	case "parameters": // the component comes first
		names = names[1:]
	case "users", "user-limits", "connections", "cluster", "health":
		return "", false
	}
	if len(names) < 2 {
		return "", false
	}
	return names[1], true
}

// notFound names the object that a path addresses.
func notFound(names []string) string {
	noun := nouns[names[0]]
	vhost, inVHost := vhostIn(names)
	switch {
	case inVHost && (len(names) == 2 || names[0] == "vhosts" || names[0] == "vhost-limits"):
		return fmt.Sprintf("virtual host %q not found", vhost)
	case names[0] == "bindings" && len(names) >= 6:
		return fmt.Sprintf("exchange %q or destination %q not found in vhost %q", names[3], names[5], vhost)
	case noun == "" || len(names) < 2:
		return "not found"
	case !inVHost:
		return fmt.Sprintf("%s %q not found", noun, names[1])
	case noun == "user":
		return fmt.Sprintf("user %q not found", names[2])
	}
	return fmt.Sprintf("%s %q not found in vhost %q", noun, names[2], vhost)
}

// explain rewords an error response for people. The API keeps RabbitMQ's texts, because programs match them.
func (a *client) explain(ctx context.Context, err error) error {
	e, ok := errors.AsType[*refused](err)
	if !ok || error(e) != err {
		return err
	}
	if vhost, ok := vhostIn(e.names); ok && (e.status == http.StatusNotFound && e.names[0] != "vhosts" || e.unnamed) {
		if missing := a.do(ctx, http.MethodGet, path("vhosts", vhost), nil, nil); isMissing(missing) {
			return missing
		}
	}
	reason := plainReason(e.reason, nouns[e.names[0]])
	if a.isUnsupported(ctx, e) {
		reason = fmt.Sprintf("the broker does not support %s; it may be older than this program, so upgrade it", path(e.names...))
	}
	if e.status == http.StatusUnauthorized {
		reason = e.answer.Error()
	}
	return &refused{answer: e.answer, status: e.status, reason: reason, names: e.names}
}

// isUnsupported reports whether the broker does not know a request's route. The API answers as it does for a missing object, so for an
// action on an object this checks that the object exists.
func (a *client) isUnsupported(ctx context.Context, e *refused) bool {
	isAction := func(objectNames int) bool { return e.method == http.MethodPost && len(e.names) > objectNames }
	exists := func(names []string) bool { return a.do(ctx, http.MethodGet, path(names...), nil, nil) == nil }
	if e.status != http.StatusNotFound || !e.unnamed {
		return e.status == http.StatusMethodNotAllowed
	}
	switch e.names[0] {
	case "queues":
		return isAction(3) && exists(e.names[:3])
	case "vhosts":
		return isAction(2) && exists(e.names[:2])
	}
	return len(e.names) == 1 // a whole collection
}

var (
	erlangPair   = regexp.MustCompile(`\{<<"([^"]*)">>,[^}]*\}`)
	erlangString = regexp.MustCompile(`<<("(?:[^"\\]|\\.)*")(?:/utf8)?>>`)
	erlangBytes  = regexp.MustCompile(`<<[0-9,]*>>`)
	unknownKeys  = regexp.MustCompile(`\[(.*)\] are not recognised policy settings`)
	unknownLimit = regexp.MustCompile(`Unrecognised terms \[(.*)\] in limits`)
)

// plainReason replaces the Erlang syntax in RabbitMQ's texts. noun is the kind of object that the request addressed.
func plainReason(reason, noun string) string {
	reason = erlangString.ReplaceAllString(reason, "$1")
	reason = erlangBytes.ReplaceAllStringFunc(reason, func(term string) string {
		var text []byte
		for number := range strings.SplitSeq(strings.Trim(term, "<>"), ",") {
			if b, err := strconv.ParseUint(number, 10, 8); err == nil {
				text = append(text, byte(b))
			}
		}
		return strconv.Quote(string(text))
	})
	reason = unknownKeys.ReplaceAllString(reason, "unknown "+noun+" setting: $1")
	reason = unknownLimit.ReplaceAllString(reason, "unknown limit: $1; 'millrace limits set --help' lists the limits")
	return strings.NewReplacer("#{", "{", `" => `, `": `, "',  '", "', '").Replace(reason)
}
