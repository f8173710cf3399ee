package settings

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/pflag"
)

// ErlangVariable holds arguments for RabbitMQ's runtime, such as "-rabbit heartbeat 30".
const ErlangVariable = "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS"

// FromErlangArguments returns the settings among the Erlang arguments in the environment.
func FromErlangArguments(flags *pflag.FlagSet, on Machine) (given []Setting, notes []string, err error) {
	for _, variable := range []string{ErlangVariable, "RABBITMQ_SERVER_START_ARGS"} {
		text, _ := on.Variable(variable)
		a := erlangArguments{loader{on: on}, variable}
		if !a.parse(text) {
			err = errors.Join(err, errors.New(variable+": the brackets do not match"))
		}
		found, more, fault := interpret(&a.loader, flags)
		notes, err = append(notes, more...), errors.Join(err, fault)
		for _, s := range found {
			s.From = Place{Variable: variable, Key: s.From.Key}
			given = append(given, s)
		}
	}
	return given, notes, err
}

// erlangArguments turns the arguments in a variable into lines of rabbitmq.conf.
type erlangArguments struct {
	loader
	variable string
}

var erlangFlag = regexp.MustCompile(`^[-+][A-Za-z]\w*`)

// parse reports whether the brackets match.
func (a *erlangArguments) parse(text string) bool {
	if text = strings.TrimSpace(text); strings.IndexAny(text, `"'`) == 0 { // a list in a compose file keeps its quotes
		text = strings.TrimSuffix(text[1:], text[:1])
	}
	terms, ok := parseTerms(text)
	var skipped []string
	for len(terms) > 0 {
		end := 1
		for end < len(terms) && !erlangFlag.MatchString(terms[end].text) {
			end++
		}
		skipped = append(skipped, a.addFlag(terms[0].text, terms[1:end])...)
		terms = terms[end:]
	}
	if len(skipped) > 0 {
		a.notes = append(a.notes, a.variable+": these arguments are ignored: "+strings.Join(skipped, ", "))
	}
	return ok
}

// addFlag reads "-application key value…". It returns the names that it skips, without their values, which may be secret.
func (a *erlangArguments) addFlag(flag string, rest []term) (skipped []string) {
	prefix, isRabbitMQ := "", strings.HasPrefix(flag, "-rabbit")
	if plugin, ok := strings.CutPrefix(flag, "-rabbitmq_"); ok {
		prefix = strings.Replace(plugin, "auth_backend_", "auth_", 1) + "."
	}
	if !isRabbitMQ && len(rest) < 2 {
		return []string{flag}
	}
	for ; len(rest) > 0; rest = rest[min(2, len(rest)):] {
		if isRabbitMQ && len(rest) > 1 {
			a.flatten(prefix+rest[0].text, rest[1])
		} else {
			skipped = append(skipped, flag+" "+rest[0].text)
		}
	}
	return skipped
}

// flatten adds a line for each text in a term.
func (a *erlangArguments) flatten(key string, t term) {
	switch {
	case t.bracket == "":
		a.addLine(key, t.text)
	case len(t.items) == 0:
		a.addLine(key, "none")
	case t.isPair():
		a.flatten(key+"."+t.items[0].text, t.items[1])
	default:
		for i, item := range t.items {
			a.flattenItem(key, fmt.Sprint(key, ".", i+1), item)
		}
	}
}

// flattenItem adds an item of a list. Most lists have numbered keys in rabbitmq.conf.
func (a *erlangArguments) flattenItem(key, numbered string, item term) {
	switch {
	case key == "loopback_users":
		a.addLine(key+"."+item.text, "true")
	case !item.isPair():
		a.flatten(numbered, item)
	case strings.HasSuffix(key, "_listeners"):
		a.addLine(numbered, cmp.Or(item.items[0].text, dotted(item.items[0]))+":"+item.items[1].text)
	case key == "auth_backends":
		a.flatten(numbered+".authn", item.items[0])
		a.flatten(numbered+".authz", item.items[1])
	default:
		a.flatten(key, item)
	}
}

// dotted formats an address that is written as a tuple.
func dotted(address term) string {
	parts := make([]string, len(address.items))
	for i, item := range address.items {
		parts[i] = item.text
	}
	return strings.Join(parts, ".")
}

// These are the keys, and the parts of keys, that rabbitmq.conf spells differently.
var (
	erlangKeys = map[string]string{
		"vm_memory_high_watermark": "vm_memory_high_watermark.relative", "definitions.local_path": "definitions.local.path",
		"disk_free_limit": "disk_free_limit.absolute", "disk_free_limit.mem_relative": "disk_free_limit.relative",
		"stomp.default_user.login": "stomp.default_user", "stomp.default_user.passcode": "stomp.default_pass",
	}
	erlangKeyParts = strings.NewReplacer("tcp_listeners", "listeners.tcp", "ssl_listeners", "listeners.ssl", "tcp_config", "tcp", "ssl_config", "ssl",
		"log.categories.", "log.")
)

func (a *erlangArguments) addLine(key, value string) {
	key = cmp.Or(erlangKeys[key], erlangKeyParts.Replace(key))
	a.lines = append(a.lines, line{file: a.variable, number: len(a.lines) + 1, key: key, value: value, literal: true})
}
