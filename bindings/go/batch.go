package atoll

import (
	"context"
	"time"
)

// Batch collects up to 1,000 operations for one request. It is not atomic; operations on one key run in order.
type Batch[T any] struct {
	keyspace   Keyspace[T]
	operations []operation
}

// Result is the result of one operation of a batch: Err, or the field for its kind.
type Result[T any] struct {
	Err     error
	Entry   Entry[T]
	Written Written
	Added   Added
	Edited  Edited
}

// Batch starts an empty batch.
func (k Keyspace[T]) Batch() *Batch[T] {
	return &Batch[T]{keyspace: k}
}

// Read appends a [Keyspace.Read].
func (b *Batch[T]) Read(key string) *Batch[T] {
	return b.push(newOperation("get", key, nil))
}

// Touch appends a [Keyspace.Touch].
func (b *Batch[T]) Touch(key string, ttl time.Duration) *Batch[T] {
	return b.push(newOperation("touch", key, nil, TTL(ttl)))
}

// Set appends a [Keyspace.Set].
func (b *Batch[T]) Set(key string, value T, options ...Option) *Batch[T] {
	return b.push(b.keyspace.setOperation(key, value, options))
}

// Delete appends a [Keyspace.Delete].
func (b *Batch[T]) Delete(key string, options ...Option) *Batch[T] {
	return b.push(newOperation("delete", key, options))
}

// Add appends a [Keyspace.Add].
func (b *Batch[T]) Add(key string, amount int64, options ...Option) *Batch[T] {
	return b.push(newOperation("add", key, options, Option{"by", amount}))
}

// Edit appends a [Keyspace.Edit].
func (b *Batch[T]) Edit(key string, edit Edit, options ...Option) *Batch[T] {
	return b.push(editOperation(key, edit, options))
}

// Run returns a result for each operation, in their order. If some fail, it returns all results
// and [ErrBatch]. With any other error, there are no results.
func (b *Batch[T]) Run(ctx context.Context) ([]Result[T], error) {
	responses, err := b.keyspace.scope.runBatch(ctx, b.operations)
	if err != nil {
		return nil, err
	}
	results, mayHaveApplied := make([]Result[T], len(responses)), false
	var failures []error
	for i, r := range responses {
		if r.Error != nil {
			results[i].Err = r.Error.failure()
			failures, mayHaveApplied = append(failures, results[i].Err), mayHaveApplied || r.Error.MayHaveApplied
			continue
		}
		o := b.operations[i]
		mayHaveApplied = mayHaveApplied || o.effect() != reads
		if o.isEmptyEdit {
			o.op = "edit"
		}
		switch r.Key = o.key; o.op {
		case "get", "touch":
			results[i].Entry = b.keyspace.format.entry(r)
		case "add":
			results[i].Added = Added{r.Sum, r.Repeated}
		case "edit":
			results[i].Edited = r.Edit.edited()
		default:
			results[i].Written = r.written()
		}
	}
	if len(failures) == 0 {
		return results, nil
	}
	failure := ErrBatch.with("%d of %d operations failed; the first", len(failures), len(results)).because(failures[0])
	failure.MayHaveApplied = mayHaveApplied
	return results, failure
}

func (b *Batch[T]) push(o operation) *Batch[T] {
	b.operations = append(b.operations, o)
	return b
}
