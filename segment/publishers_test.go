package segment

import (
	"reflect"
	"testing"
)

func FuzzPublishers(f *testing.F) {
	seal := func(add func(*Batch)) Record {
		var b Batch
		add(&b)
		r, _ := RecordAt(b.Seal(1000, 1, 0, 0), BatchHeaderSize)
		return r
	}
	const golden = "\x03ann\x04shop\x031:2\x09\x02\x05\x02\xa5\x02\x00"
	want := []Publisher{{"ann", "shop", "1:2", 9, []Range{{5, 7}, {300, 300}}}}
	r := seal(func(b *Batch) { b.AppendPublishers(0, 1, want) })
	if got, err := r.Publishers(); string(r.Payload()) != golden || !reflect.DeepEqual(got, want) {
		f.Fatalf("%q decodes to %v, %v", r.Payload(), got, err)
	}
	for end := range len(golden) {
		f.Add([]byte(golden[:end+1]))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		all, _ := seal(func(b *Batch) { b.Append(KindPublishers, 0, 1, 0, payload) }).Publishers()
		if again, err := seal(func(b *Batch) { b.AppendPublishers(0, 1, all) }).Publishers(); err != nil || !reflect.DeepEqual(again, all) {
			t.Errorf("%v became %v, %v", all, again, err)
		}
	})
}
