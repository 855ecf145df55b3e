// Package remoteread reads remote segments. It verifies everything that it downloads, and caches records on disk.
//
// # Chunks
//
// A segment is read in chunks of about 4 MiB. Chunk n begins at the first entry of the offset index at or after n
// times that size, so it consists of whole batches. A downloaded chunk is a temporary segment.Segment. A fetch
// therefore gets the same kind of file range as from a local log, and sends it with sendfile.
//
// Read never blocks. If a chunk is missing, Read starts its download and returns ErrPending, and the caller is woken
// afterwards. There is one download per chunk, however many consumers wait for it. A failure is returned for a short
// time, and the next read then tries again.
//
// # Read-ahead
//
// When a chunk is read for the first time and its predecessor has been read too, the following chunks are downloaded
// in parallel. Their number doubles up to maxReadAhead, and they may belong to later segments. Read-ahead uses only
// idle download slots, so it does not delay other consumers.
//
// # Limits
//
// A chunk that has not been read yet is not evicted. To keep the cache within its size, no download starts while such
// chunks fill it, and read-ahead stops at half of it. Many consumers then take turns instead of evicting each other's
// chunks. A batch can be larger than the cache, so a read needs only one chunk at a time (skip.go), and the chunk that
// was read last may exceed the size.
//
// A reader starts a download only while it uses less of the queue, and of that space, than remains free. One reader can
// therefore take at most half of either, and n readers leave about 1/(n+1) for another.
//
// The corresponding Kafka classes are RemoteLogReader, RemoteIndexCache and DelayedRemoteFetch.
package remoteread
