package amqp1

// maxEmptyItems bounds the items of arrays that have no data, such as an array of nulls. Their count is not bounded by the input.
const maxEmptyItems = 1 << 16

// maxSharedDescriptor bounds the descriptor of an array's items. It is encoded once, but repeated in every decoded item.
const maxSharedDescriptor = 256

// Check verifies the structure of everything that the value contains. It takes time in proportion to the value's size.
func (v Value) Check() error { return v.check(0) }

func (v Value) check(depth int) error {
	kind := v.Kind()
	if kind < KindList {
		return nil
	}
	if depth >= MaxDepth {
		return errDepth
	}
	if kind != KindDescribed {
		return checkData(v[0], v[1:], depth)
	}
	descriptor, value, _ := v.Described()
	if err := descriptor.check(depth + 1); err != nil {
		return err
	}
	return value.check(depth + 1)
}

// checkData checks a list, map or array. Its data is apart from its constructor c, because the items of an array share one.
func checkData(c byte, data []byte, depth int) error {
	if kinds[c] != KindArray {
		it := itemsOf(c, data)
		for it.Len() > 0 {
			if err := it.Next().check(depth + 1); err != nil {
				return err
			}
		}
		return it.Err()
	}
	a, err := parseArray(c, data, depth)
	if err != nil {
		return err
	}
	depth += 1 + len(a.descriptors)
	for a.count > 0 && !a.empty() {
		item, err := a.next()
		switch {
		case err != nil || kinds[a.constructor] < KindList:
		case depth >= MaxDepth:
			err = errDepth
		default:
			err = checkData(a.constructor, item, depth)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// array iterates over the items of an array.
type array struct {
	descriptors []Value // of every item, the outermost first
	constructor byte
	count       int // items left
	rest        []byte
}

func parseArray(c byte, data []byte, depth int) (a array, err error) {
	count, rest, err := cutCount(c, data[widths[c>>4]:])
	for err == nil && len(rest) > 0 && rest[0] == typeDescribed {
		if depth++; depth >= MaxDepth {
			return a, errDepth
		}
		var descriptor Value
		if descriptor, rest, err = Split(rest[1:]); err == nil && (descriptor.Kind() >= KindList || len(descriptor) > maxSharedDescriptor) {
			err = Errorf(DecodeError, "the descriptor of an array's items must be a simple value of at most %d bytes", maxSharedDescriptor)
		}
		a.descriptors = append(a.descriptors, descriptor)
	}
	switch {
	case err != nil:
		return a, err
	case len(rest) == 0 && count == 0 && a.descriptors == nil: // some clients leave out the constructor of an empty array
		return array{constructor: typeNull}, nil
	case len(rest) == 0:
		return a, errCount
	case kinds[rest[0]] == 0:
		return a, unknownConstructor(rest[0])
	}
	a.constructor, a.rest = rest[0], rest[1:]
	most := uint64(len(a.rest))
	if a.empty() {
		most = maxEmptyItems
	}
	if count > most || (count == 0 || a.empty()) && len(a.rest) > 0 {
		return a, errCount
	}
	a.count = int(count)
	return a, nil
}

// empty reports whether the items have no data.
func (a *array) empty() bool { return widths[a.constructor>>4] == 0 }

// next returns the data of the next item.
func (a *array) next() ([]byte, error) {
	n, err := dataLength(a.constructor, a.rest)
	if a.count--; err == nil && a.count == 0 && n != len(a.rest) {
		err = errCount
	}
	if err != nil {
		return nil, err
	}
	item := a.rest[:n:n]
	a.rest = a.rest[n:]
	return item, nil
}
