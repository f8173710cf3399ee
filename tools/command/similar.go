package command

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/spelling"
)

// Suggestion returns "; did you mean …?" with the names closest to the typed one. It returns "" if none
// is close.
func Suggestion(typed string, names []string) string {
	const most = 3
	type near struct {
		name string
		far  int
	}
	var found []near
	for _, name := range names {
		if far := spelling.Distance(strings.ToLower(typed), strings.ToLower(name)); name != "" && far <= max(1, len(typed)/3) {
			found = append(found, near{name, far})
		} else if len(typed) >= most && (strings.Contains(name, typed) || len(name) >= most && strings.Contains(typed, name)) {
			found = append(found, near{name, len(typed) + len(name)})
		}
	}
	if len(found) == 0 {
		return ""
	}
	slices.SortFunc(found, func(a, b near) int { return cmp.Or(cmp.Compare(a.far, b.far), cmp.Compare(a.name, b.name)) })
	var quoted []string
	for _, one := range found[:min(most, len(found))] {
		quoted = append(quoted, strconv.Quote(one.name))
	}
	return "; did you mean " + strings.Join(quoted, " or ") + "?"
}
