package policy

import (
	"reflect"
	"testing"
)

func TestMergeKnowsEveryPolicyKey(t *testing.T) {
	for name, k := range keys {
		defaults, valid := Defaults(Classic), false
		for _, value := range []any{int64(20), true, "1s", "reject-publish", "at-least-once", "all", "random", "lazy", "disk", int64(1)} {
			granted := defaults
			if k.set(&granted, value) != "" {
				continue
			}
			if valid = true; !reflect.DeepEqual(granted, defaults) && reflect.DeepEqual(merge(defaults, granted), defaults) {
				t.Errorf("a policy with %s has no effect; add its setting to merge", name)
			}
		}
		if !valid {
			t.Errorf("this test needs a valid value for %s", name)
		}
	}
}
