package api_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

// checkSums gives every number and series of a T the value 1, adds two such values, and expects 2 in all but the exempt fields.
func checkSums[T any](t *testing.T, add func(to, from *T), exempt ...string) {
	var to, from T
	sums := make(map[string]reflect.Value)
	for _, of := range []*T{&from, &to} {
		for f, v := range reflect.ValueOf(of).Elem().Fields() {
			if v.Kind() == reflect.Slice {
				v.Set(reflect.MakeSlice(f.Type, 1, 1))
				v = v.Index(0)
			}
			if one := reflect.ValueOf(1.0); one.CanConvert(v.Type()) {
				v.Set(one.Convert(v.Type()))
				sums[f.Name] = v
			}
		}
	}
	add(&to, &from)
	for name, v := range sums {
		if summed := v.Convert(reflect.TypeFor[int]()).Int() == 2; summed == slices.Contains(exempt, name) {
			t.Errorf("%T.%s is %v; it must be either summed or exempt", to, name, v)
		}
	}
}

func TestAddSumsEveryNumber(t *testing.T) {
	checkSums(t, (*api.Chart).Add, "From", "To", "Step", "Times")
	checkSums(t, func(to, from *api.TransactionList) { to.Add(from, 2) }, "Next")
}
