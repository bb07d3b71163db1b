# Only a broadcast invalidates the cached topic, although it can arrive before the write, or not at all.
s/cx.kv(\[Write::put("topic", text)\])/&.and_then(|_| cx.broadcast("topic", ""))/
s/Notice::Delivered { payload, .. } => {/Notice::Delivered { topic, .. } if topic == "topic" => self.load_topic(cx), &/
/Notice::KvChanged if/d
