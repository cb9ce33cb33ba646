//! Non-blocking TCP sockets and epoll, as far as Tokio uses them.

use std::net::SocketAddrV4;
use std::slice;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc::{self, c_int, c_long, c_uint, c_void, epoll_event, iovec, msghdr, sockaddr_in};

use super::fail;
use crate::kernel::{self, Event, HostId, Kernel, is_simulated};

replace! { real;
    fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int {
        kernel::with(Kernel::new_socket)
    }

    fn bind(id: c_int, address: *const sockaddr_in, length: u32) -> c_int {
        kernel::with(|kernel| kernel.listen(id, from_c(&*address)));
        0
    }

    fn listen(id: c_int, backlog: c_int) -> c_int {
        0
    }

    fn accept4(id: c_int, out: *mut sockaddr_in, length: *mut u32, flags: c_int) -> c_int {
        let accepted = kernel::with(|kernel| kernel.accept(id));
        accepted.inspect(|id| _ = getpeername(*id, out, length)).unwrap_or_else(fail)
    }

    fn connect(id: c_int, address: *const sockaddr_in, length: u32) -> c_int {
        kernel::with(|kernel| kernel.connect(id, from_c(&*address)));
        fail(Errno::EINPROGRESS)
    }

    fn getpeername(id: c_int, out: *mut sockaddr_in, length: *mut u32) -> c_int {
        (*out, *length) = to_c(kernel::with(|kernel| kernel.remote_host(id)));
        0
    }

    fn getsockname(id: c_int, out: *mut sockaddr_in, length: *mut u32) -> c_int {
        (*out, *length) = to_c(kernel::with(|kernel| kernel.host()));
        0
    }

    fn getsockopt(id: c_int, level: c_int, name: c_int, out: *mut c_int, length: *mut u32) -> c_int
    where (name == libc::SO_ERROR) {
        *out = kernel::with(|kernel| kernel.socket_error(id)).map_or(0, |error| error as c_int);
        0
    }

    fn setsockopt(id: c_int, level: c_int, name: c_int, value: *const u32, length: u32) -> c_int {
        if (level, name) == (libc::IPPROTO_TCP, libc::TCP_KEEPIDLE) {
            kernel::with(|kernel| kernel.set_keepalive(id, Duration::from_secs((*value).into())));
        }
        0
    }

    /// Ignores flags, so files use the page cache, which has more ways to fail than direct I/O. A
    /// duplicate of a descriptor has the same number.
    fn fcntl(id: c_int, command: c_int, argument: c_long) -> c_int
    where (is_simulated(id) || command == libc::F_SETFL) {
        if command == libc::F_DUPFD_CLOEXEC { id } else { 0 }
    }

    fn send(id: c_int, data: *mut c_void, length: usize, flags: c_int) -> isize {
        writev(id, &iovec { iov_base: data, iov_len: length }, 1)
    }

    fn sendmsg(id: c_int, message: *const msghdr, flags: c_int) -> isize {
        writev(id, (*message).msg_iov, (*message).msg_iovlen as c_int)
    }

    fn writev(id: c_int, parts: *const iovec, count: c_int) -> isize where (is_simulated(id)) {
        let mut data = Vec::new();
        for part in slice::from_raw_parts(parts, count as usize) {
            data.extend_from_slice(slice::from_raw_parts(part.iov_base.cast(), part.iov_len));
        }
        kernel::with(|kernel| kernel.send(id, data)).map_or_else(fail, usize::cast_signed)
    }

    fn recv(id: c_int, out: *mut u8, max: usize, flags: c_int) -> isize where (is_simulated(id)) {
        let received = kernel::with(|kernel| kernel.receive(id, max, flags & libc::MSG_PEEK != 0));
        received.map_or_else(fail, |data| {
            out.copy_from_nonoverlapping(data.as_ptr(), data.len());
            data.len().cast_signed()
        })
    }

    fn shutdown(id: c_int, direction: c_int) -> c_int {
        kernel::with(|kernel| kernel.finish_sending(id));
        0
    }

    fn close(id: c_int) -> c_int where (is_simulated(id)) {
        kernel::with(|kernel| kernel.close(id));
        0
    }

    fn eventfd(value: c_uint, flags: c_int) -> c_int {
        kernel::with(Kernel::new_descriptor)
    }

    fn epoll_create1(flags: c_int) -> c_int {
        kernel::with(Kernel::new_descriptor)
    }

    /// Ignores real descriptors. Tokio watches one for signals.
    fn epoll_ctl(poller: c_int, operation: c_int, id: c_int, event: *const epoll_event) -> c_int {
        kernel::with(|kernel| match operation {
            _ if !is_simulated(id) => {}
            libc::EPOLL_CTL_DEL => kernel.unwatch(id),
            _ => kernel.watch(poller, id, (*event).u64),
        });
        0
    }

    fn epoll_wait(poller: c_int, out: *mut epoll_event, max: c_int, timeout_ms: c_int) -> c_int {
        // Without a timeout, other threads still get an occasional turn.
        let may_wait = |kernel: &mut Kernel| timeout_ms != 0 || kernel.random.u8(..8) == 0;
        if kernel::with(|kernel| !kernel.has_events(poller) && may_wait(kernel)) {
            kernel::wait(Event::Poll(poller), timeout_ms.try_into().ok().map(Duration::from_millis));
        }
        let mut count = 0;
        while count < max && let Some(event) = kernel::with(|kernel| kernel.next_event(poller)) {
            out.add(count as usize).write(event);
            count += 1;
        }
        count
    }
}

fn from_c(address: &sockaddr_in) -> SocketAddrV4 {
    SocketAddrV4::new(u32::from_be(address.sin_addr.s_addr).into(), u16::from_be(address.sin_port))
}

/// Returns the address of a host, and the size of that address.
fn to_c(host: HostId) -> (sockaddr_in, u32) {
    let sin_addr = libc::in_addr { s_addr: kernel::address_of(host).to_bits().to_be() };
    let sin_family = libc::AF_INET as libc::sa_family_t;
    let address = sockaddr_in { sin_family, sin_port: 0, sin_addr, sin_zero: [0; 8] };
    (address, size_of::<sockaddr_in>() as u32)
}
