// Package diskless writes the batches of diskless topics to the object store, and appends references to them (ADR 25).
// Package objects reads the objects, and package resolve turns references back into batches.
//
// A batch takes these steps on the broker that receives it:
//
//  1. The Produce handler validates it, Admit reserves memory, and Submit adds it to the open object (write.go).
//  2. The object is closed when it is full, or as soon as the rate of uploads allows (pipeline.go), and is
//     uploaded (upload.go).
//  3. After all earlier objects, its references go to their leaders, which append them (append.go).
//  4. The Produce handler responds when the local high watermark has passed the reference.
//
// One broker deletes the objects that no log refers to anymore (cleanup.go). Package gc decides which ones. The check
// of the store finds the referenced objects that are missing or damaged (check.go).
//
// # Invariants
//
//   - No reference is appended before its object is stored, and all unfenced brokers have confirmed that they use
//     that store.
//   - The batches that one connection sends to one partition reach the leader in that order. This includes the ordinary
//     batches that follow references after a switch.
//   - A batch is sent to one leader once, and is appended only in the leader epoch in which it was received. Every
//     retry comes from the producer.
//   - An object is deleted only if no log refers to it, and no leader would accept a reference to it.
package diskless
