package admin

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/router/selector"
)

// diskAlarmWarning is for the dry run of an operation that writes each message again.
const diskAlarmWarning = "the disk alarm is active, so no message can be moved now"

// unknown returns the body's fields other than the known ones, in order.
func (b *body) unknown(known ...string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.fields)), func(name string) bool { return slices.Contains(known, name) })
}

// ignored returns a warning for each unknown field. It is for routes that must go on accepting them.
func (b *body) ignored(known ...string) (warnings []string) {
	for _, name := range b.unknown(known...) {
		warnings = append(warnings, fmt.Sprintf("the unknown field %.100q is ignored", name))
	}
	return warnings
}

// warnOfInput names the input of a successful request that is ignored, or probably misread.
func warnOfInput(h http.Header, r *request) {
	warnings := r.warnings
	if r.URL.RawQuery != "" && !strings.HasPrefix(r.path, api.LogCommandsPath) { // the calling command warns
		warnings = append(warnings, selector.Doubts(r.URL.Query().Get("selector"))...)
	}
	for _, text := range warnings[:min(len(warnings), maxWarnings)] {
		h.Add(api.WarningHeader, headerText(text))
	}
}

func headerText(text string) string {
	return fmt.Sprintf("%.400s", strings.Join(strings.FieldsFunc(text, unicode.IsControl), " "))
}

// isDryRun reports whether a request asks for a dry run, by its route or by a field.
func (r *request) isDryRun(b *body) bool {
	return b.flag("dry_run", false) || strings.HasSuffix(r.path, "/dry-run")
}
