package mosquitto

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// acl is a parsed ACL file.
type acl struct {
	users    map[string]*grants // from the topic lines
	patterns grants             // from the pattern lines, which apply to every user
}

// grants holds filters in the syntax of topic permissions, such as "pattern:devices/%c/#".
type grants struct{ write, read []string }

// topicsOf returns the two sides of a user's topic permission.
func (a *acl) topicsOf(name string) (write, read string) {
	var own grants
	if g := a.users[name]; g != nil {
		own = *g
	}
	prefix := []string{"(?mosquitto)"}
	return strings.Join(slices.Concat(prefix, own.write, a.patterns.write), " "), strings.Join(slices.Concat(prefix, own.read, a.patterns.read), " ")
}

// parseACL splits lines as Mosquitto does: only spaces separate words. Its error names all lines that cannot be converted.
func parseACL(file []byte) (*acl, error) {
	a := &acl{users: make(map[string]*grants)}
	var current *grants // of the last user line
	var faults []error
	for number, line := range lines(file) {
		word, rest, _ := strings.Cut(strings.TrimLeft(line, " "), " ")
		var err error
		switch name := strings.Trim(rest, blanks); {
		case rest == "" || word != "user" && word != "topic" && word != "pattern":
			err = fmt.Errorf("%q is not 'user NAME', 'topic [ACCESS] TOPIC' or 'pattern [ACCESS] TOPIC'", line)
		case word == "user":
			if a.users[name] == nil {
				a.users[name] = &grants{}
			}
			if current = a.users[name]; !isText(name) {
				err = fmt.Errorf("%q has a control character or is not UTF-8", name)
			}
		case word == "pattern":
			err = a.patterns.add(word, rest)
		case current == nil:
			err = errors.New("clients without a user name are the user guest here; write 'user guest' before this line, or remove it")
		default:
			err = current.add(word, rest)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("ACL, line %d: %w", number, err))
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
	case "read", "write", "readwrite":
	case "deny":
		return errors.New("nothing can be denied here; say what is allowed instead")
	default:
		return fmt.Errorf("%q is not read, write or readwrite; a topic with spaces needs one of them before it", access)
	}
	filter, err := convertFilter(topic, kind == "pattern")
	if err != nil {
		return err
	}
	if access != "read" {
		g.write = append(g.write, kind+":"+filter)
	}
	if access != "write" {
		g.read = append(g.read, kind+":"+filter)
	}
	return nil
}

var escapeLevel = strings.NewReplacer("%", "%25", " ", "%20")

// convertFilter checks a topic filter and escapes its literal levels.
func convertFilter(filter string, variables bool) (string, error) {
	if !isText(filter) {
		return "", fmt.Errorf("%q has a control character or is not UTF-8", filter)
	}
	levels := strings.Split(filter, "/")
	for i, level := range levels {
		switch {
		case level == "+", level == "#" && i == len(levels)-1, variables && (level == "%u" || level == "%c"):
		case strings.ContainsAny(level, "+#"):
			return "", fmt.Errorf("%s is no topic filter: a wildcard is a level of its own, and # the last one", filter)
		case variables && (strings.Contains(level, "%u") || strings.Contains(level, "%c")):
			return "", fmt.Errorf("%s: %%u and %%c must each be a level of their own", filter)
		default:
			levels[i] = escapeLevel.Replace(level)
		}
	}
	return strings.Join(levels, "/"), nil
}
