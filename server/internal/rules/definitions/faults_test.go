package definitions

import (
	"strings"
	"testing"
)

func TestFaultsBeyondTheLimitAreOnlyCounted(t *testing.T) {
	_, err := Parse("f", []byte(`{"queues":[`+strings.Repeat("0,", 10_109)+`0]}`))
	faults, _ := err.(*Faults)
	if faults == nil || len(faults.list) != 10_000 || !strings.HasSuffix(faults.Error(), "\nand 10100 more") {
		t.Errorf("Parse: %v", err)
	}
}
