package servertest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// AwaitText asks the management API until the answer, as package fmt prints it, contains want.
func (e Endpoints) AwaitText(t testing.TB, path, want string) {
	t.Helper()
	var text string
	for deadline, tick := time.Now().Add(30*time.Second), time.Tick(10*time.Millisecond); time.Now().Before(deadline); <-tick {
		var answer any
		if err := e.request(http.MethodGet, path, nil, &answer); err != nil {
			text = err.Error() // the object may not exist yet
		} else if text = fmt.Sprint(answer); strings.Contains(text, want) {
			return
		}
	}
	t.Fatalf("%s gives %s, want %q in it", path, text, want)
}
