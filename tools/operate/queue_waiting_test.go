package operate

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
)

func TestWaitingMessagesAreListedInPages(t *testing.T) {
	const total, perPage = 20, 7 // the broker shortens pages of large messages
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		after, _ := strconv.Atoi(r.URL.Query().Get("after"))
		count, _ := strconv.Atoi(r.URL.Query().Get("count"))
		page := []object{}
		for record := after + 1; record <= min(total, after+min(count, perPage)); record++ {
			page = append(page, object{
				"record": record, "state": "parked", "payload": "\x1b[2J", "payload_encoding": "string", "properties": object{"message_id": "\x1b[1m"},
			})
		}
		_ = json.NewEncoder(w).Encode(page)
	}))
	defer server.Close()
	for limit, want := range map[int]int{0: total, 1: 1, perPage: perPage, total - 1: total - 1, total: total, total + 1: total} {
		var out, notes strings.Builder
		c := queueWaiting()
		c.SetOut(&out)
		c.SetErr(&notes)
		c.SetArgs([]string{"q", "--url", server.URL, "-n", strconv.Itoa(limit)})
		if err := c.Execute(); err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(out.String(), "parked"); got != want || (notes.Len() > 0) != (want < total) || strings.Contains(out.String(), "\x1b") {
			t.Errorf("limit %d: want %d rows of plain text, got\n%s%s", limit, want, &out, &notes)
		}
	}
}
