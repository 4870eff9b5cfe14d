//! Copies its input in upper case. The default reader and writer first try positional I/O.
const std = @import("std");

pub fn main(init: std.process.Init) !void {
    const allocator = init.arena.allocator();
    var input_buffer: [4096]u8 = undefined;
    var output_buffer: [4096]u8 = undefined;
    var input = std.Io.File.stdin().reader(init.io, &input_buffer);
    var output = std.Io.File.stdout().writer(init.io, &output_buffer);

    for (try init.minimal.args.toSlice(allocator)) |argument| {
        try output.interface.print("{s}\n", .{argument});
    }
    try output.interface.print("{s}\n", .{init.environ_map.get("VAULTAIRE_KEY").?});

    const content = try input.interface.allocRemaining(allocator, .unlimited);
    try output.interface.writeAll(std.ascii.upperString(content, content));
    try output.interface.flush();
    std.debug.print("done\n", .{});
}
