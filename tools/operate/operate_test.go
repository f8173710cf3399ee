package operate

import (
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	tea "charm.land/bubbletea/v2"

	"github.com/millrace-mq/millrace/tools/command"
)

func queues() []object {
	return []object{
		{"name": "billing", "vhost": "/", "messages": 30.0, "messages_ready": 30.0, "messages_unacknowledged": 0.0, "messages_details": map[string]any{"rate": 1.0}},
		{"name": "a-queue-with-a-very-long-name-that-fills-the-screen-and-more-of-it", "vhost": "/", "messages": 7.0, "messages_ready": 2.0, "messages_unacknowledged": 5.0, "messages_details": map[string]any{"rate": 9.0}},
		{"name": "evil\x1b[2J", "vhost": "/", "messages": 0.0},
	}
}

func TestTablesFitAndShowNamesAsText(t *testing.T) {
	for _, width := range []int{0, 60, 80, 200} {
		table := tabulate(queues(), queueTable, width)
		for line := range strings.Lines(table) {
			if n := len([]rune(strings.TrimRight(line, "\n"))); width > 0 && n > width {
				t.Errorf("width %d: a line has %d: %s", width, n, line)
			}
		}
		if strings.Contains(table, "\x1b") || !strings.Contains(table, "a-queue-") || !strings.Contains(table, "more-of-it") || width == 0 && strings.Contains(table, "…") {
			t.Errorf("width %d:\n%s", width, table)
		}
	}
}

// press presses keys one after the other, and returns the screen.
func press(t *top, keys ...tea.KeyPressMsg) string {
	for _, k := range keys {
		t.Update(k)
	}
	return t.screen()
}

func letter(c rune) tea.KeyPressMsg { return tea.KeyPressMsg{Code: c, Text: string(c)} }

func TestTop(t *testing.T) {
	s := &top{order: "growth"}
	s.Update(tea.WindowSizeMsg{Width: 80, Height: 12})
	s.Update(snapshot{rows: queues(), overview: object{"queue_totals": map[string]any{"messages_ready": 32.0}}})
	first := func(screen string) string { return strings.Fields(strings.Split(screen, "\n")[3])[0] }
	if got := press(s, letter('d')); !strings.Contains(first(got), "billing") || !strings.HasPrefix(got, "32 ready") {
		t.Errorf("by depth:\n%s", got)
	}
	if got := press(s, letter('a')); !strings.Contains(first(got), "a-queue") {
		t.Errorf("by what is not acknowledged:\n%s", got)
	}
	if got := press(s, letter('n'), letter('j'), tea.KeyPressMsg{Code: tea.KeyEnter}); !strings.Contains(got, "Queue billing in vhost /") {
		t.Errorf("opened:\n%s", got)
	}
	if got := press(s, tea.KeyPressMsg{Code: tea.KeyEscape}, letter('/'), letter('x'), letter('q')); !strings.Contains(got, "filter: xq") {
		t.Errorf("filtered:\n%s", got)
	}
	press(s, tea.KeyPressMsg{Code: tea.KeyEnter}, tea.KeyPressMsg{Code: tea.KeyTab})
	if !s.connections || s.typing {
		t.Error("Tab does not show connections")
	}
	if _, cmd := s.Update(letter('q')); cmd == nil {
		t.Error("q does not end")
	}
	for _, height := range []int{1, 3, 30} { // whatever the terminal's size is
		s.Update(tea.WindowSizeMsg{Width: 20, Height: height})
		if n := strings.Count(s.screen(), "\n") + 1; n > height {
			t.Errorf("%d lines on a screen of %d", n, height)
		}
	}
}

// What a broker refuses to tell is not missing, what is missing when its turn comes has ended, and what others have named is text.
func TestRabbitMQsCommandsTellWhatFailed(t *testing.T) {
	answers := map[string]string{
		"GET /api/users/bob":              `500 {"reason": "the disk is on fire"}`,
		"GET /api/users/bob/permissions":  `401 {"reason": "Not administrator user"}`,
		"GET /api/users/eve":              `404 {"reason": "evil\u001b[2J"}`,
		"GET /api/users/eve/permissions":  `404 {"reason": "Not Found"}`,
		"GET /api/queues/%2F":             `400 {"reason": "evil\u001b[2J"}`,
		"GET /api/nodes":                  `200 []`,
		"GET /api/vhosts/%2F/connections": `200 [{"name": "gone"}, {"name": "there"}]`,
		"DELETE /api/connections/gone":    `404 {"reason": "Not Found"}`,
		"DELETE /api/connections/there":   `204 `,
	}
	asked := make(map[string]bool)
	broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		at := r.Method + " " + r.URL.EscapedPath()
		asked[at] = true
		status, body, _ := strings.Cut(cmp.Or(answers[at], "404 "), " ")
		w.WriteHeader(map[string]int{"200": 200, "204": 204, "400": 400, "401": 401, "404": 404, "500": 500}[status])
		_, _ = io.WriteString(w, body)
	}))
	defer broker.Close()
	for args, want := range map[string]string{
		"change_password bob secret": "the disk is on fire",
		"add_user bob secret":        "the disk is on fire",
		"list_user_permissions bob":  "Not administrator user",
		"change_password eve secret": `User "eve" does not exist`,
		"list_user_permissions eve":  `{:no_such_user, "eve"}`,
		"list_queues":                `evil\x1b[2J`,
		"memory_breakdown":           "the broker reports no running node",
		"close_all_connections":      "Changed the broker at " + broker.URL + ".",
	} {
		var out, told strings.Builder
		code := RabbitMQ(t.Context(), "rabbitmqctl", command.Streams{Out: &out, Err: &told}, append(strings.Fields(args), "--url", broker.URL))
		if got := strings.TrimSpace(strings.TrimPrefix(told.String(), "Error:\n")); got != want || (code == 0) != strings.HasPrefix(want, "Changed") {
			t.Errorf("%s: exit code %d, %q, want %q", args, code, got, want)
		}
	}
	if !asked["DELETE /api/connections/there"] {
		t.Error("a connection that has ended kept others open")
	}
}
