package atoll

import (
	"context"
	"time"
)

// Batch collects operations for one request, which [Batch.Run] runs key by key, and [Batch.RunAtomic] as a transaction.
type Batch[T any] struct {
	keyspace   Keyspace[T]
	operations []operation
}

// Result is the result of one operation of a batch: Err, or the field for its kind. A check has only Err.
type Result[T any] struct {
	Err     error
	Entry   Entry[T]
	Written Written
	Added   Added
	Edited  Edited
	Patched Patched[T]
}

// Batch starts an empty batch.
func (k Keyspace[T]) Batch() *Batch[T] {
	return &Batch[T]{keyspace: k}
}

// Read appends a [Keyspace.Read]. The only option is [In].
func (b *Batch[T]) Read(key string, options ...Option) *Batch[T] {
	o := newOperation("get", key, options)
	_, o.err = b.keyspace.formatOf(o)
	return b.push(o)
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

// Patch appends a [Keyspace.Patch].
func (b *Batch[T]) Patch(key string, patch any, options ...Option) *Batch[T] {
	return b.push(patchOperation(key, patch, options))
}

// Check appends a [Keyspace.Check]. The only further option is [In].
func (b *Batch[T]) Check(key string, condition Option, options ...Option) *Batch[T] {
	return b.push(newOperation("check", key, options, condition))
}

// Run runs up to 1,000 operations, not atomically; those on one key run in order.
// It returns a result for each operation, in their order. If some fail, it returns all results
// and [ErrBatch]. With any other error, there are no results.
func (b *Batch[T]) Run(ctx context.Context) ([]Result[T], error) {
	responses, err := b.keyspace.scope.runBatch(ctx, b.operations)
	if err != nil {
		return nil, err
	}
	return b.results(responses)
}

// RunAtomic runs the batch as one transaction on up to 100 keys: either only reads, or only sets, deletes, additions,
// patches and checks. With [In], they can use up to four serial keyspaces. If a condition, bound or limit fails, nothing
// is written, there are no results, and [FailedOperation] returns the index.
//
// An unknown outcome is retried until the timeout. The only option is [Once]: for ten minutes, every batch with the
// same ID and operations gets the first result.
func (b *Batch[T]) RunAtomic(ctx context.Context, options ...Option) ([]Result[T], error) {
	id := NewRequestID()
	for _, option := range options {
		if option.name != "request_id" {
			return nil, ErrInvalid.with("RunAtomic takes only Once, not %s", option.name)
		}
		id, _ = option.value.(string)
	}
	responses, err := b.keyspace.scope.runAtomic(ctx, b.operations, id)
	if err != nil {
		return nil, err
	}
	return b.results(responses)
}

func (b *Batch[T]) results(responses []response) ([]Result[T], error) {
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
			format, _ := b.keyspace.formatOf(o) // A batch with that error is not sent.
			results[i].Entry = format.entry(r)
		case "check":
		case "add":
			results[i].Added = Added{r.Sum, r.Repeated}
		case "patch":
			results[i].Patched = b.keyspace.format.patched(r)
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
