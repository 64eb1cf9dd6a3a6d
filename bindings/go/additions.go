package atoll

// The additions of a transaction, as in crates/client/src/request/transact/state.rs.

import (
	"math"
	"math/big"
	"strconv"
	"strings"
)

// numbers returns the amount and the bounds of an addition.
func (o operation) numbers() (amount, low, high *big.Int) {
	number := func(name string, otherwise int64) *big.Int {
		if given, ok := o.params[name].(int64); ok {
			return big.NewInt(given)
		}
		return big.NewInt(otherwise)
	}
	return number("by", 0), number("min", math.MinInt64), number("max", math.MaxInt64)
}

// followedBy returns the addition that equals o, and then next.
func (o operation) followedBy(next operation) (operation, *Error) {
	amount, low, high := o.numbers()
	more, nextLow, nextHigh := next.numbers()
	if low.Add(low, more).Cmp(nextLow) < 0 {
		low = nextLow
	}
	if high.Add(high, more).Cmp(nextHigh) > 0 {
		high = nextHigh
	}
	if !amount.Add(amount, more).IsInt64() || low.Cmp(high) > 0 {
		return o, contradictoryBounds()
	}
	o.params["by"], o.params["min"], o.params["max"] = amount.Int64(), low.Int64(), high.Int64()
	return o, nil
}

// sum adds to a counter as a node does.
func (o operation) sum(counter []byte) ([]byte, *Error) {
	current, err := strconv.ParseInt(strings.Trim(string(counter), " \t\n\f\r"), 10, 64)
	if err != nil {
		return nil, errNotAnInteger.with("the value is not a 64-bit integer in decimal; set it to a number, or delete it")
	}
	total, low, high := o.numbers()
	if total.Add(total, big.NewInt(current)); total.Cmp(low) < 0 || total.Cmp(high) > 0 {
		return nil, ErrOutOfBounds.with("the sum would be out of bounds: the counter is %d", current)
	}
	return []byte(total.String()), nil
}

func contradictoryBounds() *Error {
	return ErrInvalid.with("no counter can meet the bounds of these additions, or their total overflows; correct them")
}
