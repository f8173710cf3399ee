package mosquitto

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// acl is a parsed ACL file.
type acl struct {
	users     map[string]*grants // from the topic lines
	anonymous grants             // from the topic lines before the first user line
	patterns  grants             // from the pattern lines, which apply to every user
}

// grants holds filters in the syntax of topic permissions, such as "pattern:devices/%c/#".
type grants struct{ write, read []string }

func (g *grants) count() int { return len(g.write) + len(g.read) }

// topicsOf returns the two sides of a user's topic permission.
func (a *acl) topicsOf(name string, isAnonymous bool) (write, read string) {
	var own, anonymous grants
	if g := a.users[name]; g != nil {
		own = *g
	}
	patterns := a.patterns
	if isAnonymous {
		anonymous, patterns = a.anonymous, grants{withoutUserVariable(patterns.write), withoutUserVariable(patterns.read)}
	}
	join := func(lists ...[]string) string {
		return strings.Join(append([]string{"(?mosquitto)"}, slices.Concat(lists...)...), " ")
	}
	return join(anonymous.write, own.write, patterns.write), join(anonymous.read, own.read, patterns.read)
}

// parseACL splits lines as Mosquitto does: only spaces separate words. Its error names all lines that cannot be converted.
func parseACL(file []byte) (*acl, error) {
	a := &acl{users: make(map[string]*grants)}
	current := &a.anonymous // or those of the last user line
	var faults []error
	for number, line := range lines(file) {
		word, rest, _ := strings.Cut(strings.TrimLeft(line, " "), " ")
		var err error
		switch name := strings.Trim(rest, blanks); {
		case rest == "" || word != "user" && word != "topic" && word != "pattern":
			err = fmt.Errorf("expected 'user NAME', 'topic [ACCESS] TOPIC' or 'pattern [ACCESS] TOPIC', got %q", line)
		case word == "user":
			if a.users[name] == nil {
				a.users[name] = &grants{}
			}
			if current = a.users[name]; !isText(name) {
				err = notText(name)
			}
		case word == "pattern":
			err = a.patterns.add(word, rest)
		default:
			err = current.add(word, rest)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("ACL file, line %d: %w", number, err))
		}
	}
	return a, errors.Join(faults...)
}

// add adds a line. kind is its first word, and rest is [ACCESS] TOPIC.
func (g *grants) add(kind, rest string) error {
	access, topic, ok := strings.Cut(strings.TrimLeft(rest, " "), " ")
	if topic = strings.Trim(topic, blanks); !ok {
		access, topic = "readwrite", access
	}
	switch access {
	case "read", "write", "readwrite", "deny":
	default:
		return fmt.Errorf("expected read, write, readwrite or deny, got %q; a topic with spaces must follow one of these", access)
	}
	filter, err := convertFilter(topic, kind == "pattern")
	if err != nil {
		return err
	}
	if access == "deny" { // Mosquitto tries these first among the lines of their kind
		entry := "deny-" + kind + ":" + filter
		g.write, g.read = slices.Insert(g.write, 0, entry), slices.Insert(g.read, 0, entry)
		return nil
	}
	if access != "read" {
		g.write = append(g.write, kind+":"+filter)
	}
	if access != "write" {
		g.read = append(g.read, kind+":"+filter)
	}
	return nil
}

var (
	escapeLevel   = strings.NewReplacer("%", "%25", " ", "%20")
	escapePattern = strings.NewReplacer("%u", "%u", "%c", "%c", "%", "%25", " ", "%20")
)

// convertFilter checks a topic filter and escapes its literal levels.
func convertFilter(filter string, variables bool) (string, error) {
	if !isText(filter) {
		return "", notText(filter)
	}
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		switch {
		case level == "+", level == "#" && i == len(levels)-1:
		case strings.ContainsAny(level, "+#"):
			return "", fmt.Errorf("invalid topic filter %q: a wildcard must fill a whole level, and # must be last", filter)
		case variables:
			levels[i] = escapePattern.Replace(level)
		default:
			levels[i] = escapeLevel.Replace(level)
		}
	}
	return strings.Join(levels, "/"), nil
}
