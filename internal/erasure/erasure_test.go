package erasure

import (
	"reflect"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func TestAKnownTimeReplacesAnUnknownOne(t *testing.T) {
	set := (*Set)(nil).With([]segment.Erased{{LSN: 3, Time: 70}, {LSN: 5}}).With([]segment.Erased{{LSN: 3}})
	if want := []segment.Erased{{LSN: 3, Time: 70}, {LSN: 5}}; !reflect.DeepEqual(set.All(), want) {
		t.Errorf("the set is %v, want %v", set.All(), want)
	}
}
