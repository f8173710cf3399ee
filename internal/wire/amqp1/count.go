package amqp1

// Count returns how many values v consists of, itself and the keys of maps included. v must have passed [Value.Check].
func (v Value) Count() int {
	if v.Kind() < KindList {
		return 1
	}
	if descriptor, value, ok := v.Described(); ok {
		return descriptor.Count() + value.Count()
	}
	return countData(v[0], v[1:])
}

// countData is Count for a list, map or array: see checkData.
func countData(c byte, data []byte) int {
	n := 1
	if kinds[c] != KindArray {
		for it := itemsOf(c, data); it.Len() > 0; {
			n += it.Next().Count()
		}
		return n
	}
	a, _ := parseArray(c, data, 0)
	if n += a.count * len(a.descriptors); a.empty() || kinds[a.constructor] < KindList {
		return n + a.count
	}
	for a.count > 0 {
		item, _ := a.next()
		n += countData(a.constructor, item)
	}
	return n
}
