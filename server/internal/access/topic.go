package access

import (
	"errors"
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/refusal"
)

// TopicPermission restricts the routing keys that a user may write or read in one topic exchange (AUTH-03). Write and Read are regular
// expressions, or lists of filters from a Mosquitto ACL. In an expression, {username}, {vhost} and {client_id} stand for the subject's
// names, each as literal text within one level.
type TopicPermission struct {
	User, VHost, Exchange string
	Write, Read           string
}

// topicPermission is a compiled TopicPermission. It is immutable.
type topicPermission struct {
	TopicPermission
	write, read topicMatcher
}

// topicMatcher decides about the topics of one operation.
type topicMatcher interface {
	// matches reports whether an exact key is permitted. An error explains a refusal that the permission did not ask for.
	matches(who Subject, o Operation, key string) (bool, error)
}

// noTopics permits nothing. Its reason may be nil.
type noTopics struct{ reason error }

func (n noTopics) matches(Subject, Operation, string) (bool, error) { return false, n.reason }

func (p TopicPermission) compile() (*topicPermission, error) {
	compiled, who := &topicPermission{TopicPermission: p}, Subject{User: p.User, VHost: p.VHost}
	var err error
	if compiled.write, err = compileTopics(p.Write, who); err == nil {
		compiled.read, err = compileTopics(p.Read, who)
	}
	if err != nil {
		return nil, fmt.Errorf("topics of user %q in exchange %q in virtual host %q: %w", p.User, p.Exchange, p.VHost, err)
	}
	return compiled, nil
}

func compileTopics(source string, who Subject) (topicMatcher, error) {
	if list, ok := strings.CutPrefix(source, filtersPrefix); ok {
		return parseFilters(list)
	}
	return compileTopicExpression(source, who)
}

// needsClient reports whether one side of a topic permission must be compiled for each client.
func needsClient(source string) bool {
	return !strings.HasPrefix(source, filtersPrefix) && strings.Contains(source, clientVariable)
}

// forSubject returns the permission with the client identifier in it. An identifier that makes an expression invalid, as it may within a
// character class, gets nothing from that expression.
func (p *topicPermission) forSubject(who Subject) *topicPermission {
	if p == nil || who.ClientID == "" || !needsClient(p.Write) && !needsClient(p.Read) {
		return p
	}
	compile := func(source string, shared topicMatcher) topicMatcher {
		if !needsClient(source) {
			return shared
		}
		m, err := compileTopicExpression(source, who)
		if err != nil {
			return noTopics{}
		}
		return m
	}
	own := &topicPermission{TopicPermission: p.TopicPermission, write: compile(p.Write, p.write)}
	if own.read = own.write; p.Read != p.Write {
		own.read = compile(p.Read, p.read)
	}
	return own
}

// ClientMemory estimates the memory of the expressions that a connection compiles for itself because they contain {client_id}.
func (s *State) ClientMemory(who Subject) (bytes int) {
	a := s.users[who.User]
	if a == nil || who.ClientID == "" || who.Authority != nil {
		return 0
	}
	for key, p := range a.topics {
		if key.vhost != who.VHost {
			continue
		}
		if needsClient(p.Write) {
			bytes += expressionMemory(p.Write, who)
		}
		if needsClient(p.Read) && p.Read != p.Write {
			bytes += expressionMemory(p.Read, who)
		}
	}
	return bytes
}

// CheckTopic refuses a key that the subject may not write or read in a topic exchange. For an MQTT topic or filter the caller passes the
// exact key, not the [PlainKey]. Where no topic permission is set, there is no restriction. Errors are *refusal.Error.
func (s *State) CheckTopic(who Subject, o Operation, exchange, key string) error {
	return s.topicPermission(who.User, who.VHost, exchange).forSubject(who).check(who, o, exchange, key)
}

// allowsTo asks the subject's authority, or else the permission. A nil permission allows everything.
func (p *topicPermission) allowsTo(who Subject, o Operation, exchange, key string) (bool, error) {
	switch {
	case who.Authority != nil:
		return who.Authority.AllowsTopic(who.VHost, o, exchange, key), nil
	case p == nil:
		return true, nil
	case o == Write:
		return p.write.matches(who, o, key)
	case o == Read:
		return p.read.matches(who, o, key)
	}
	return false, nil
}

func (p *topicPermission) check(who Subject, o Operation, exchange, key string) error {
	allowed, err := p.allowsTo(who, o, exchange, key)
	if allowed {
		return nil
	}
	prefix := timeoutPrefix(err)
	if errors.Is(err, errClientText) {
		prefix = err.Error() + ": "
	}
	return refusal.Errorf(refusal.Forbidden, "%s%s access to topic '%s' in exchange '%s' in vhost '%s' refused for user '%s'",
		prefix, o, PlainKey(key), exchange, who.VHost, who.User)
}
