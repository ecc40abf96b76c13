//! Embeds the path of RocksDB's library in programs, unless RocksDB is compiled into them (see
//! `scripts/rocksdb.sh`). Each crate whose programs or tests link RocksDB needs this script, because cargo
//! passes a linker argument only to the crate's own targets.

fn main() {
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    if let Some(folder) = std::env::var_os("ROCKSDB_LIB_DIR") {
        // Search the folder that `make install` uses first, and then the one on the build machine.
        println!("cargo::rustc-link-arg=-Wl,-rpath,$ORIGIN/../lib/netsplit,-rpath,{}", folder.display());
    }
}
