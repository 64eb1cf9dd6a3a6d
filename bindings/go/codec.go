package atoll

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
)

// Codec converts the values of a keyspace.
type Codec[T any] struct {
	Encode func(T) ([]byte, error)
	Decode func([]byte) (T, error)
}

// Bytes returns the codec for values as they are stored.
func Bytes() Codec[[]byte] {
	clone := func(value []byte) ([]byte, error) { return bytes.Clone(value), nil }
	return Codec[[]byte]{clone, clone}
}

// Text returns the codec for strings.
func Text() Codec[string] {
	return Codec[string]{
		Encode: func(value string) ([]byte, error) { return []byte(value), nil },
		Decode: func(stored []byte) (string, error) { return string(stored), nil },
	}
}

// JSON returns the codec for JSON. Numbers in an interface value become [json.Number], and stay exact.
func JSON[T any]() Codec[T] {
	return Codec[T]{
		Encode: func(value T) ([]byte, error) { return json.Marshal(value) },
		Decode: func(stored []byte) (value T, err error) {
			decoder := json.NewDecoder(bytes.NewReader(stored))
			decoder.UseNumber()
			if err = decoder.Decode(&value); err != nil {
				return value, err
			}
			if _, err = decoder.Token(); !errors.Is(err, io.EOF) {
				return value, errors.New("there is data after the JSON value")
			}
			return value, nil
		},
	}
}
